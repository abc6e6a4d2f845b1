import { some } from '../servers.js';
import type { ImportTask } from '../task.js';
import { CALLING_INDEXES } from './adopt-settings.js';
import { RELATIONS } from './catalog.js';
import {
  COMPUTING,
  type ComputingSettings,
  refresherSettings,
  writerSettings,
  sourceSettings,
  storedSettings,
  valuesFor,
  withoutParsing,
} from './settings.js';

/** The rows of views and indexes are not compared. So pgcm says where it cannot know the settings to compute them with. */

/** The stored settings for each materialized view, and for the indexes that call the application's functions. */
async function settingsInUse(task: ImportTask, database: string): Promise<readonly ComputingSettings[]> {
  const { source } = task;
  const hasIndexes = (await source.list(database, CALLING_INDEXES)).length > 0;
  const all = hasIndexes ? [await writerSettings(task, database)] : [];
  for (const view of await source.list(
    database,
    `SELECT oid::regclass::text FROM ${RELATIONS} c WHERE relkind = 'm'`,
  ))
    all.push(await refresherSettings(source, database, view));
  return all;
}

/** @returns a warning for each value of the source's server that pgcm cannot see */
export async function hiddenSettings(task: ImportTask, database: string): Promise<readonly string[]> {
  const { source } = task;
  const stored = await storedSettings(source, database);
  const known = { ...(await sourceSettings(task, database)), ...valuesFor(stored, null) };
  const hidden = Object.keys(withoutParsing(valuesFor(stored, source.login.user))).filter(
    (name) => COMPUTING.includes(name) && !(name in known),
  );
  const used = hidden.length === 0 ? [] : await settingsInUse(task, database);
  return hidden
    .filter((name) => used.some((values) => !(name in values)))
    .map(
      (name) =>
        `Warning: the views and indexes of ${database} may be computed with another ${name}, because the role ${source.login.user} has its own, which hides that of ${source.title}. Store the server's value there with ALTER DATABASE`,
    );
}

/** @returns a note if the applications' roles do not all have the same settings */
export async function disputedSettings(task: ImportTask, database: string): Promise<readonly string[]> {
  const stored = await storedSettings(task.source, database);
  const ofRoles = task.access.hashes.map(([role]) => withoutParsing(valuesFor(stored, role)));
  const names = COMPUTING.filter((name) => new Set(ofRoles.map((values) => values[name])).size > 1);
  if (names.length === 0 || (await settingsInUse(task, database)).length === 0) return [];
  return [
    `Note: the applications' roles differ in ${some(names)}, and pgcm computes the views and indexes of ${database} with their owners' values. If another role writes or refreshes them, give the owners its values`,
  ];
}

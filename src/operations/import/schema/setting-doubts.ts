import { type ImportServer, some } from '../servers.js';
import type { ImportTask } from '../task.js';
import { CALLING_INDEXES } from './adopt-settings.js';
import { COMPUTING, sourceSettings, storedSettings, valuesFor, withoutParsing } from './settings.js';

/** The rows of views and indexes are not compared. So pgcm says where it cannot know the settings to compute them with. */

const hasComputedRows = async (source: ImportServer, database: string): Promise<boolean> =>
  (await source.has(database, `pg_class WHERE relkind = 'm'`)) ||
  (await source.list(database, CALLING_INDEXES)).length > 0;

/** @returns a difference for each value of the source's server that pgcm cannot see */
export async function hiddenSettings(task: ImportTask, database: string): Promise<readonly string[]> {
  const { source } = task;
  const stored = await storedSettings(source, database);
  const known = { ...(await sourceSettings(task, database)), ...valuesFor(stored, null) };
  const hidden = Object.keys(withoutParsing(valuesFor(stored, source.login.user))).filter(
    (name) => COMPUTING.includes(name) && !(name in known),
  );
  if (hidden.length === 0 || !(await hasComputedRows(source, database))) return [];
  return hidden.map(
    (name) =>
      `views and indexes may be computed with another ${name}, because the role ${source.login.user} has its own, which hides that of ${source.title}. Reset it for that role`,
  );
}

/** @returns a note if the applications' roles do not all have the same settings */
export async function disputedSettings(
  { source, access }: ImportTask,
  database: string,
): Promise<readonly string[]> {
  const stored = await storedSettings(source, database);
  const ofRoles = access.hashes.map(([role]) => withoutParsing(valuesFor(stored, role)));
  const names = COMPUTING.filter((name) => new Set(ofRoles.map((values) => values[name])).size > 1);
  if (names.length === 0 || !(await hasComputedRows(source, database))) return [];
  return [
    `Note: the applications' roles differ in ${some(names)}, and pgcm computes the views and indexes of ${database} with their owners' values. If another role writes or refreshes them, give the owners its values`,
  ];
}

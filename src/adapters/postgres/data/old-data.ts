import { copyFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { moveTree, removeTree } from '../../../util/files/folders.js';
import { exchangeData } from '../disk/exchange.js';
import { knownLayout, MAIN } from '../disk/known-layout.js';
import { exists, isEmpty, namesIn, outerFoldersOf, resolved, type OuterFolders } from '../disk/layout.js';
import { shelterLogs } from '../disk/own-logs.js';
import { dropOtherPlaces, dropRetired, relink } from '../disk/places.js';
import { sideFolder } from '../disk/side-folders.js';
import { makeFolder } from '../files.js';
import type { ServerOptions } from '../options.js';
import type { EarlyPermit } from '../../../domain/permits/old-data.js';
import { markUnfinished, unfinishedWork } from './state-files.js';

/** Gives up a stopped member's data before its successor is complete. */

/** Gets the reason of the permit, for the history. */
export type OnDrop = (reason: string) => void;

export async function dropOldData(
  options: ServerOptions,
  permit: EarlyPermit,
  onDrop?: OnDrop,
): Promise<void> {
  await dropRetired(options, await setAside(options, permit, onDrop));
}

export async function hasFilesToReuse({ dataDirectory }: ServerOptions): Promise<boolean> {
  return (await exists(join(dataDirectory, 'PG_VERSION'))) && exists(join(dataDirectory, 'base'));
}

/**
 * Moves the tables to new data, where a delta restore checks each file. Deletes the rest.
 * @param places the empty folders for the tablespaces of `data`
 */
export async function reuseOldData(
  options: ServerOptions,
  data: string,
  places: OuterFolders,
  permit: EarlyPermit,
  onDrop?: OnDrop,
): Promise<void> {
  const old = await setAside(options, permit, onDrop);
  await copyFile(join(old, 'PG_VERSION'), join(data, 'PG_VERSION'));
  await moveTree(join(old, 'base'), join(data, 'base'));
  for (const [part, folder] of await outerFoldersOf(old)) {
    const place = places.get(part);
    if (place === undefined || join(place, '..') !== join(folder, '..')) continue;
    for (const name of await namesIn(folder)) await moveTree(join(folder, name), join(place, name));
  }
  await markUnfinished(options, 'delta');
  await dropRetired(options, old);
}

/** Whether a delta restore has the member's tables, and is not complete. */
export async function hasDelta(options: ServerOptions): Promise<boolean> {
  return (
    (await unfinishedWork(options)) === 'delta' &&
    hasFilesToReuse({ ...options, dataDirectory: await sideFolder(options, 'new') })
  );
}

/** Leaves only the tables in an interrupted delta restore, as `reuseOldData` does. Its replay may have begun. */
export async function resumeDelta(options: ServerOptions, data: string, places: OuterFolders): Promise<void> {
  for (const name of await namesIn(data))
    if (name !== 'PG_VERSION' && name !== 'base') await removeTree(join(data, name));
  await dropOtherPlaces(options, data, [...places.values()]);
}

/** After the loss of the data directory, its WAL and tablespaces still fill their disks. Call this before new data is begun. */
export async function dropOrphanedParts(options: ServerOptions, _permit: EarlyPermit): Promise<void> {
  const known = await knownLayout(options);
  if (known === undefined || !(await isEmpty(await resolved(options.dataDirectory)))) return;
  const old = await sideFolder(options, 'old');
  await makeFolder(join(old, 'pg_tblspc'));
  await writeFile(join(old, 'PG_VERSION'), known.version);
  for (const { part, folder } of known.parts) if (part !== MAIN) await relink(old, part, folder);
  await dropRetired(options, old);
}

async function setAside(options: ServerOptions, { reason }: EarlyPermit, onDrop?: OnDrop): Promise<string> {
  const aside = await sideFolder(options, 'old');
  await shelterLogs(options, 'exchange');
  await exchangeData(options, { aside });
  if (await exists(aside)) onDrop?.(reason);
  return aside;
}

import { copyFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { moveTree } from '../../../util/files/folders.js';
import { exchangeData } from '../disk/exchange.js';
import { knownLayout, MAIN } from '../disk/known-layout.js';
import { exists, isEmpty, namesIn, outerFoldersOf, resolved, type OuterFolders } from '../disk/layout.js';
import { dropRetired, relink } from '../disk/places.js';
import { sideFolder } from '../disk/side-folders.js';
import { makeFolder } from '../files.js';
import type { ServerOptions } from '../options.js';

/** Gives up a stopped member's data before its successor is complete. The caller must know that this is allowed. */

export async function dropOldData(options: ServerOptions): Promise<void> {
  await dropRetired(options, await setAside(options));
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
): Promise<void> {
  const old = await setAside(options);
  await copyFile(join(old, 'PG_VERSION'), join(data, 'PG_VERSION'));
  await moveTree(join(old, 'base'), join(data, 'base'));
  for (const [part, folder] of await outerFoldersOf(old)) {
    const place = places.get(part);
    if (place === undefined || join(place, '..') !== join(folder, '..')) continue;
    for (const name of await namesIn(folder)) await moveTree(join(folder, name), join(place, name));
  }
  await dropRetired(options, old);
}

/** After the loss of the data directory, its WAL and tablespaces still fill their disks. Call this before new data is begun. */
export async function dropOrphanedParts(options: ServerOptions): Promise<void> {
  const known = await knownLayout(options);
  if (known === undefined || !(await isEmpty(await resolved(options.dataDirectory)))) return;
  const old = await sideFolder(options, 'old');
  await makeFolder(join(old, 'pg_tblspc'));
  await writeFile(join(old, 'PG_VERSION'), known.version);
  for (const { part, folder } of known.parts) if (part !== MAIN) await relink(old, part, folder);
  await dropRetired(options, old);
}

async function setAside(options: ServerOptions): Promise<string> {
  const aside = await sideFolder(options, 'old');
  await exchangeData(options, { aside });
  return aside;
}

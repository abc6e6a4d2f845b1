import { chmod, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { outerFoldersOf, WAL, type OuterFolders } from '../../adapters/postgres/disk/layout.js';
import { expectFolder, placeFor, relink } from '../../adapters/postgres/disk/places.js';
import { moveTree } from '../../util/files/folders.js';
import { versionFolderOf } from './folders.js';
import type { Tools } from './tools.js';

/** The new version has each tablespace in a place of its own, like all data that pgcm builds. */

export async function tablespacesOf(data: string): Promise<OuterFolders> {
  return new Map([...(await outerFoldersOf(data))].filter(([part]) => part !== WAL));
}

/** The data directory and its tablespaces. */
export const foldersWithTables = async (data: string): Promise<readonly string[]> => [
  data,
  ...(await tablespacesOf(data)).values(),
];

/** Links one tablespace of the staged data to a new place, on the disk of `folder`. */
export async function stagePlace({ options, folders }: Tools, part: string, folder: string): Promise<string> {
  const place = await placeFor(options, folders.staged, part, folder);
  await relink(folders.staged, part, place);
  return place;
}

/** pg_upgrade builds each tablespace in the folder of the old one. From there it moves to its place. */
export async function upgradeIntoPlaces(tools: Tools): Promise<void> {
  const { data, staged } = tools.folders;
  const [tablespaces, name] = [await tablespacesOf(data), await versionFolderOf(staged)];
  const modes = new Map<string, number>();
  for (const [part, folder] of tablespaces) {
    await expectFolder(tools.options, staged, part, join(folder, name));
    modes.set(folder, (await stat(folder)).mode);
  }
  try {
    await tools.pgUpgrade(data, staged, 'link');
  } finally {
    // Its CREATE TABLESPACE takes the group's access away.
    for (const [folder, mode] of modes) await chmod(folder, mode);
  }
  for (const [part, folder] of tablespaces)
    await moveTree(join(folder, name), join(await stagePlace(tools, part, folder), name));
}

import { readdir, readlink, realpath } from 'node:fs/promises';
import { basename, dirname, join, resolve } from 'node:path';
import type { ServerOptions } from './options.js';
import { outerFoldersOf, type OuterFolders } from './outer-folders.js';

/** The folders beside the data directory in which a restore of the cluster builds new data, and keeps the old data. */

type Place = Pick<ServerOptions, 'dataDirectory'>;

const KEPT = '.pgcm-kept-';

/** The real path of the data directory. A link is resolved, so that its target is replaced, and not the link itself. */
export async function resolved(dataDirectory: string): Promise<string> {
  const found = await realpath(dataDirectory).catch(() => undefined);
  if (found !== undefined) return found;
  const above = dirname(dataDirectory);
  const target = await readlink(dataDirectory).catch(() => undefined);
  return target === undefined
    ? join(await realpath(above).catch(() => above), basename(dataDirectory))
    : resolve(above, target);
}

export const restoreFolder = async ({ dataDirectory }: Place): Promise<string> =>
  `${await resolved(dataDirectory)}.pgcm-restore`;

/** @param id that of the operation which has set the data aside */
export const keptFolder = async ({ dataDirectory }: Place, id: string): Promise<string> =>
  `${await resolved(dataDirectory)}${KEPT}${id}`;

export async function keptFolders({ dataDirectory }: Place): Promise<readonly string[]> {
  const data = await resolved(dataDirectory);
  const names = await readdir(dirname(data)).catch(() => []);
  return names
    .filter((name) => name.startsWith(basename(data) + KEPT))
    .map((name) => join(dirname(data), name));
}

/** The outer folders of the member's data, and of all data beside it except `except`. No copy may touch them. */
export async function outerFoldersBeside(place: Place, except = ''): Promise<OuterFolders> {
  const own = await resolved(place.dataDirectory);
  const others = [await restoreFolder(place), ...(await keptFolders(place))].filter((one) => one !== except);
  const { tablespaces, wal } =
    own === except ? { tablespaces: [], wal: undefined } : await outerFoldersOf(own);
  const more = (await Promise.all(others.map(outerFoldersOf))).flatMap((one) => [
    ...one.tablespaces,
    ...(one.wal === undefined ? [] : [one.wal]),
  ]);
  return { tablespaces: [...tablespaces, ...more], wal };
}

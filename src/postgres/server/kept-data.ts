import { cp, readdir, readlink, realpath, rm, symlink } from 'node:fs/promises';
import { basename, dirname, join, resolve } from 'node:path';
import { execOk } from '../../util/exec.js';
import type { ServerOptions } from './options.js';
import { outerFoldersOf, placeFor, type OuterFolders } from './outer-folders.js';

/** The folders beside the data directory in which a restore or a major upgrade builds new data, and keeps the old data. */

type Place = Pick<ServerOptions, 'dataDirectory'>;

const KEPT = '.pgcm-kept-';

/** `former` is followed by the version and the system identifier. */
export const UPGRADE_FOLDERS = { staged: '.pgcm-upgrade', former: '.pgcm-v' } as const;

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

export const keptFolders = (place: Place): Promise<readonly string[]> => foldersWith(place, KEPT);

export const formerVersions = (place: Place): Promise<readonly string[]> =>
  foldersWith(place, UPGRADE_FOLDERS.former, /\d+-\d+$/);

async function foldersWith({ dataDirectory }: Place, suffix: string, end = /$/): Promise<readonly string[]> {
  const data = await resolved(dataDirectory);
  const names = await readdir(dirname(data)).catch(() => []);
  return names
    .filter((name) => name.startsWith(basename(data) + suffix) && end.test(name))
    .map((name) => join(dirname(data), name));
}

/** The outer folders of the member's data, and of all data beside it except `except`. No copy may touch them. */
export async function outerFoldersBeside(place: Place, except = ''): Promise<OuterFolders> {
  const own = await resolved(place.dataDirectory);
  const others = [
    await restoreFolder(place),
    own + UPGRADE_FOLDERS.staged,
    ...(await keptFolders(place)),
    ...(await formerVersions(place)),
  ].filter((one) => one !== except);
  const { tablespaces, wal } =
    own === except ? { tablespaces: [], wal: undefined } : await outerFoldersOf(own);
  const more = (await Promise.all(others.map(outerFoldersOf))).flatMap((one) => [
    ...one.tablespaces,
    ...(one.wal === undefined ? [] : [one.wal]),
  ]);
  return { tablespaces: [...tablespaces, ...more], wal };
}

/** If this member has its WAL on a disk of its own, new data gets the same. */
export async function moveWalOut({ dataDirectory }: Place, data: string, keep: OuterFolders): Promise<void> {
  const { wal } = await outerFoldersOf(dataDirectory);
  if (wal === undefined) return;
  const [inside, place] = [join(data, 'pg_wal'), await placeFor(wal, keep)];
  await cp(inside, place, { recursive: true });
  await execOk('sync', ['--file-system', place], { signal: new AbortController().signal, timeout: Infinity });
  await rm(inside, { recursive: true });
  await symlink(place, inside);
}

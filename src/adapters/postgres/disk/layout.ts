import { access, constants, lstat, readdir, readlink, realpath } from 'node:fs/promises';
import { basename, dirname, join, resolve } from 'node:path';
import { mountsIn } from '../../../util/files/folders.js';
import { ifExists } from '../../../util/files/if-exists.js';

/** Finds out where the parts of a data directory are. Nothing here changes a file. */

export const LOST_AND_FOUND = 'lost+found';
export const WAL = 'pg_wal';

/** What PostgreSQL keeps in the folder of its WAL. */
export const OF_WAL = /^([0-9A-F]{8}|xlogtemp\.|pgcm_|RECOVERY|archive_status$|summaries$)/;

/** The name of a subfolder that pgcm has made for a tablespace or for WAL. */
export const PLACE_NAME = /^pgcm-\d+$/;

/** pg_basebackup and pgBackRest skip every name that begins with pgsql_tmp. */
export const INSIDE = 'pgsql_tmp.pgcm-';

/** The real path of a folder that need not exist. A link is resolved, so that its target is replaced, and not the link. */
export async function resolved(path: string): Promise<string> {
  const found = await realpath(path).catch(() => undefined);
  if (found !== undefined) return found;
  const above = await resolved(dirname(path));
  return resolve(above, await readlink(path).catch(() => basename(path)));
}

export const exists = async (path: string): Promise<boolean> => (await ifExists(lstat(path))) !== undefined;

export const namesIn = async (folder: string): Promise<readonly string[]> =>
  (await ifExists(readdir(folder))) ?? [];

/** Whether other data can lie beside this real path, on the same file system. */
export async function canBuildBeside(data: string): Promise<boolean> {
  const isWritable = await access(dirname(data), constants.W_OK).then(() => true, () => false); // oxfmt-ignore
  return isWritable && !(await mountsIn(data)).includes(data);
}

/** Whether an entry of a data directory stays there when the data is replaced. */
export const stays = (name: string): boolean => name === LOST_AND_FOUND || name.startsWith(INSIDE);

/** An empty data directory may be a new file system, and have another one for its WAL. */
export async function isEmpty(data: string): Promise<boolean> {
  return (
    (await namesIn(data)).every((name) => stays(name) || name === WAL) &&
    !(await namesIn(join(data, WAL))).some((name) => OF_WAL.test(name))
  );
}

/** The real folders of the parts that are elsewhere, by their path in the data directory: pg_wal, or pg_tblspc/OID. */
export type OuterFolders = ReadonlyMap<string, string>;

/** @param data a real path */
export async function outerFoldersOf(data: string): Promise<OuterFolders> {
  const parts = [WAL, ...(await namesIn(join(data, 'pg_tblspc'))).map((oid) => `pg_tblspc/${oid}`)];
  const mounts = await mountsIn(data);
  const found = new Map<string, string>();
  for (const part of parts) {
    const path = join(data, part);
    if (mounts.includes(path) || (await ifExists(lstat(path)))?.isSymbolicLink() === true)
      found.set(part, await resolved(path));
  }
  return found;
}

/** The folder that the administrator has chosen, without pgcm's subfolder. */
export const baseOf = (folder: string): string =>
  PLACE_NAME.test(basename(folder)) ? dirname(folder) : folder;

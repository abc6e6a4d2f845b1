import { readdir, readFile, readlink, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { PgcmError } from '../../domain/errors.js';

/**
 * Some data can be outside of the data directory: tablespaces, and pg_wal if it is a symbolic link. This file calls
 * their locations "outer folders". An outer folder is usually a mount point, so pgcm cannot rename the folder to swap
 * in a new base backup. Instead, pgcm uses numbered subfolders. The new backup goes into the first one that no other
 * data uses.
 */
const SUBFOLDER_SUFFIX = /\/pgcm-\d+$/;

export interface OuterFolders {
  readonly tablespaces: readonly string[];
  /** The target of the pg_wal symlink, or undefined if pg_wal is an ordinary directory. */
  readonly wal: string | undefined;
}

export async function outerFoldersOf(data: string): Promise<OuterFolders> {
  const folder = join(data, 'pg_tblspc');
  const names = await readdir(folder).catch(() => []);
  const links = await Promise.all(names.map((name) => linkIn(join(folder, name))));
  return {
    tablespaces: links.filter((link) => link !== undefined),
    wal: await linkIn(join(data, 'pg_wal')),
  };
}

/**
 * Chooses and clears the subfolder that will receive the new copy of a tablespace or of pg_wal.
 * @param location the path of the tablespace on the primary, or the target of this host's pg_wal symlink
 * @param old the outer folders of the data that is being replaced. They are left untouched.
 * @throws PgcmError `refused` if the outer folder does not exist on this host
 */
export async function placeFor(location: string, old: OuterFolders): Promise<string> {
  const base = location.replace(SUBFOLDER_SUFFIX, '');
  if (
    !(await stat(base).then(
      (found) => found.isDirectory(),
      () => false,
    ))
  )
    // oxfmt-ignore
    throw new PgcmError(
      'refused',
      `the primary has data in ${base}, and this host has no such folder: create this folder, and make the PostgreSQL system user its owner. If the data needs a separate disk, mount the disk there`,
    );
  let number = 1;
  while ([...old.tablespaces, old.wal].includes(join(base, `pgcm-${number}`))) number += 1;
  const place = join(base, `pgcm-${number}`);
  // An interrupted copy may have left files behind.
  await rm(place, { recursive: true, force: true });
  return place;
}

/**
 * Deletes the content of a data directory. Also deletes its tablespaces and its WAL if they are in other folders.
 * @param keep - The outer folders of another data directory. They are not deleted, even if `data` links to them.
 */
export async function deleteData(data: string, keep?: OuterFolders): Promise<void> {
  const { tablespaces, wal } = await outerFoldersOf(data);
  const version = (await readFile(join(data, 'PG_VERSION'), 'utf8').catch(() => '')).trim();
  for (const tablespace of tablespaces.filter((one) => !keep?.tablespaces.includes(one))) {
    // Delete only this version's files, because other PostgreSQL versions may share the tablespace folder.
    await deletePlace(tablespace, (name) => name.startsWith(`PG_${version}_`));
  }
  if (wal !== undefined && wal !== keep?.wal)
    await deletePlace(wal, (name) => /^([0-9A-F]{8}|archive_status$|summaries$)/.test(name));
  await deleteIn(data, () => true);
}

async function deletePlace(folder: string, isData: (name: string) => boolean): Promise<void> {
  if (SUBFOLDER_SUFFIX.test(folder)) await rm(folder, { recursive: true, force: true });
  else await deleteIn(folder, isData);
}

async function deleteIn(folder: string, isData: (name: string) => boolean): Promise<void> {
  const names = await readdir(folder).catch(() => []);
  for (const name of names.filter(isData)) await rm(join(folder, name), { recursive: true, force: true });
}

async function linkIn(path: string): Promise<string | undefined> {
  return readlink(path).catch(() => undefined);
}

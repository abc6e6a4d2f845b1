import { access, constants, lstat, readFile, readlink, symlink } from 'node:fs/promises';
import { join } from 'node:path';
import { removeTree } from '../../../util/files/folders.js';
import { ifExists } from '../../../util/files/if-exists.js';
import { makeFolder, replaceDurably, syncFolder } from '../files.js';
import { namesIn, stays } from './layout.js';

/** The site's own files in a data directory: the configuration, and what it may need, such as conf.d and keys. */

const OF_POSTGRES = new RegExp(
  `^(${[
    'base|global|PG_VERSION|current_logfiles|promote|postmaster\\.(pid|opts)|\\w+\\.signal',
    'pg_(commit_ts|dynshmem|logical|multixact|notify|replslot|serial|snapshots|stat|stat_tmp|subtrans)',
    'pg_(tblspc|twophase|wal|xact|upgrade_output\\.d)|(backup_label|backup_manifest|tablespace_map).*',
  ].join('|')})$`,
);

const OF_PGCM = /^pgcm-(restored|upgraded)$|\.pgcm-(new|check)$/;

export const LOG_FOLDER = /^(pg_)?logs?$/;
const LOG_FILE = /\.(log|csv)(\.\d+)?(\.gz)?$/;
export const SOCKET_FILE = /^\.s\.PGSQL\./;

/** A larger file is a dump or an archive, unless its name ends in .conf. */
const LARGEST = 1_024 ** 2;

export const isOfPostgres = (name: string): boolean => OF_POSTGRES.test(name);

export const isOfSite = (name: string): boolean => !isOfPostgres(name) && !stays(name) && !OF_PGCM.test(name);

/**
 * Copies the site's files durably, except for logs and large files. A link stays a link.
 * @param isStale says which entries of `to` to delete if `from` lacks them. It gets a relative path
 */
export async function copySiteFiles(
  from: string,
  to: string,
  isStale: (path: string) => boolean,
  folder = '',
): Promise<void> {
  const list = async (top: string): Promise<readonly string[]> =>
    (await namesIn(join(top, folder))).map((name) => join(folder, name)).filter(isOfSite);
  const paths = await list(from);
  await makeFolder(join(to, folder));
  for (const path of await list(to))
    if (!paths.includes(path) && isStale(path)) await removeTree(join(to, path));
  for (const path of paths) {
    const [source, target] = [join(from, path), join(to, path)];
    const [found, present] = [await ifExists(lstat(source)), await ifExists(lstat(target))];
    if (found?.isSymbolicLink() === true) {
      await removeTree(target);
      await symlink(await readlink(source), target);
    } else if (found === undefined || !(await isReadable(source))) continue;
    else if (found.isDirectory()) {
      if (present?.isDirectory() === false) await removeTree(target);
      if (!LOG_FOLDER.test(path)) await copySiteFiles(from, to, isStale, path);
    } else if (await isCopied(from, path)) {
      if (present?.isFile() === false) await removeTree(target);
      // The copy of a key of root belongs to PostgreSQL's user, and then its group must not read it.
      await replaceDurably(target, await readFile(source), 0o600 | (found.mode & 0o100));
    }
  }
  await syncFolder(join(to, folder));
}

/** Whether `copySiteFiles` saves this file. See own-files.ts for the others. */
export async function isCopied(top: string, path: string): Promise<boolean> {
  const found = await ifExists(lstat(join(top, path)));
  if (found?.isFile() !== true || LOG_FILE.test(path) || SOCKET_FILE.test(path)) return false;
  return (found.size <= LARGEST || path.endsWith('.conf')) && isReadable(join(top, path));
}

export const isReadable = (path: string): Promise<boolean> => access(path, constants.R_OK).then(() => true, () => false); // oxfmt-ignore

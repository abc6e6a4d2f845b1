import { readFile } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { z } from 'zod';
import type { Upstream } from '../../../domain/server.js';
import { isWithin, mountsIn } from '../../../util/files/folders.js';
import type { ServerOptions } from '../options.js';
import { askMember } from '../wal/primary-wal.js';
import {
  canBuildBeside,
  INSIDE,
  LOST_AND_FOUND,
  namesIn,
  OF_WAL,
  outerFoldersOf,
  PLACE_NAME,
  resolved,
  WAL,
} from './layout.js';
import { uncopiedIn } from './own-files.js';
import { isFolder } from './places.js';
import { isOfPostgres, LOG_FOLDER } from './site-files.js';
import { TABLESPACES, tablespacesShape } from './tablespaces.js';

/** Every name in the primary's data directory, in its pg_wal and in its tablespaces, that pgcm may have made. */
const OF_PGCM = `(SELECT coalesce(json_agg(name), '[]')
  FROM (VALUES ('.'), ('pg_wal') UNION SELECT 'pg_tblspc/' || oid FROM pg_tablespace) AS top (folder),
       pg_ls_dir(folder, true, false) AS name WHERE name LIKE '%pgcm-%')`;

/**
 * pg_rewind makes each folder equal to the primary's, through every link and mount. It deletes whatever else is there,
 * and copies whatever else the primary has.
 * @returns why it would touch more than this member's own data, or undefined
 */
export async function whyNoRewind(
  options: ServerOptions,
  from: Upstream,
  signal: AbortSignal,
): Promise<string | undefined> {
  const data = await resolved(options.dataDirectory);
  const [stranger] = await strangersIn(data);
  if (stranger !== undefined) return `it would delete ${stranger}`;
  const shape = z.object({ names: z.array(z.string()), tablespaces: tablespacesShape });
  const { names, tablespaces } = await askMember(options, from, shape, signal, {
    names: OF_PGCM,
    tablespaces: TABLESPACES,
  });
  if (names.some((name) => PLACE_NAME.test(name) || name.startsWith(INSIDE)))
    return `it would also copy the other data that ${from.name} keeps on its disks`;
  const own = await outerFoldersOf(data);
  for (const { part, location } of tablespaces) {
    const isFree = async (): Promise<boolean> =>
      (await isFolder(location)) &&
      !PLACE_NAME.test(basename(location)) &&
      (await namesIn(location)).every((name) => name === LOST_AND_FOUND);
    if (!own.has(part) && !(await isFree()))
      return `it would put a tablespace into ${location}, which is missing or in use`;
  }
  return undefined;
}

async function strangersIn(data: string): Promise<readonly string[]> {
  const version = (await readFile(join(data, 'PG_VERSION'), 'utf8')).trim();
  const isOwnDisk = (mount: string): boolean => {
    const [top = ''] = mount.slice(data.length + 1).split('/');
    return top === '' || isOfPostgres(top) || LOG_FOLDER.test(top);
  };
  const mounts = await mountsIn(data);
  const hasShelter = await canBuildBeside(data);
  const cannotLeave = (path: string): boolean => !hasShelter || mounts.some((mount) => isWithin(path, mount));
  const found = [
    ...mounts.filter((mount) => !isOwnDisk(mount)),
    ...(await uncopiedIn(data)).map((path) => join(data, path)).filter(cannotLeave),
    ...(await namesIn(data)).filter((name) => name.startsWith(INSIDE)).map((name) => join(data, name)),
  ];
  for (const [part, folder] of await outerFoldersOf(data)) {
    const isOwn = (name: string): boolean =>
      part === WAL ? OF_WAL.test(name) : name.startsWith(`PG_${version}_`);
    for (const name of await namesIn(folder))
      if (!isOwn(name) && name !== LOST_AND_FOUND) found.push(join(folder, name));
  }
  return found;
}

import { lstat, readlink, symlink } from 'node:fs/promises';
import { hostname } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { PgcmError } from '../../domain/errors.js';
import { readGuarded } from '../../util/files/guarded-paths.js';
import { ifExists } from '../../util/files/if-exists.js';
import { exists, isWithin } from './join-files.js';
import type { ConfigEntry, DatabaseAnswer } from './join-protocol.js';
import { inParent, type System } from '../system.js';

const owner = 'postgres:postgres';

type Configuration = Pick<DatabaseAnswer, 'secrets' | 'tree'>;

/** @throws PgcmError `refused` if PostgreSQL could not start here, because it needs a file that is not copied */
export async function requireFilesElsewhere({ secrets, tree }: Configuration, via: string): Promise<void> {
  const missing: string[] = [];
  for (const path of tree?.elsewhere ?? []) if (!(await exists(path))) missing.push(path);
  if (missing.length === 0) return;
  throw new PgcmError(
    'refused',
    `the configuration of PostgreSQL needs ${missing.join(', ')}, which ${hostname()} lacks. pgcm copies only what is in ` +
      `${dirname(secrets.place.configFile)}. Copy the rest from ${via}, and run this command again`,
  );
}

/**
 * Copies PostgreSQL's configuration files to this host, keeping their paths. This is needed only if `pgcm init` took
 * over an existing server whose configuration is outside the data directory. What this host already has is kept, because
 * an administrator may have edited it.
 */
export async function copyConfiguration(
  system: Pick<System, 'run' | 'write' | 'folder'>,
  { secrets: { place }, tree }: Configuration,
  report: (text: string) => void,
): Promise<void> {
  const top = dirname(place.configFile);
  if (place.configFile === '' || isWithin(place.dataDirectory, top)) return;
  if (!(await exists(top))) await system.folder(top, { owner, mode: 0o755 });
  // Root must not write through a link, because the user postgres may have made it.
  const realFolders = new Set([top]);
  const kept: string[] = [];
  for (const entry of tree?.entries ?? []) {
    const path = join(top, entry.path);
    if (!realFolders.has(dirname(path))) continue;
    if ((await ifExists(lstat(path))) === undefined) await create(system, path, entry);
    else if (await differs(path, entry)) kept.push(path);
    if ((await lstat(path)).isDirectory()) realFolders.add(path);
  }
  if (kept.length > 0) report(`this host keeps its own ${kept.join(', ')}`);
}

async function create(
  system: Pick<System, 'run' | 'write' | 'folder'>,
  path: string,
  entry: ConfigEntry,
): Promise<void> {
  const link = (target: string): Promise<void> =>
    inParent(path, async (held) => {
      await symlink(target, held);
      await system.run('chown', ['--no-dereference', owner, held]);
    });
  if (entry.kind === 'link') return link(entry.target);
  if (entry.target !== undefined && (await exists(resolve(dirname(path), entry.target))))
    return link(entry.target);
  // The join service of this host reads the files as a member of the group postgres.
  if (entry.kind === 'folder') return system.folder(path, { owner, mode: entry.mode | 0o750 });
  await system.write(path, Buffer.from(entry.content, 'base64'), { owner, mode: entry.mode | 0o640 });
}

async function differs(path: string, entry: ConfigEntry): Promise<boolean> {
  const found = await lstat(path);
  if (found.isSymbolicLink()) return (await readlink(path)) !== entry.target;
  if (entry.kind !== 'file') return entry.kind === 'link' || !found.isDirectory();
  return !found.isFile() || (await readGuarded(path)).toString('base64') !== entry.content;
}

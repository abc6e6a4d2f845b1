import { stat } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { LARGE_FILE, readUserBytes } from '../../../util/files/user-file.js';
import { namesIn, outerFoldersOf, resolved } from '../disk/layout.js';
import { canSyncAtOnce, disksOf } from '../disk/sync.js';
import type { ServerOptions } from '../options.js';
import { filesNamedIn } from '../settings/named-files.js';
import { settingsIn, type Settings } from '../settings/settings.js';
import { isWithin } from '../../../util/files/folders.js';

const SETTING = 'recovery_init_sync_method';

/**
 * After a crash, a rewind or a copy, PostgreSQL syncs all its data before the replay. This setting lets it do so with
 * one call for each disk. It is left out where that could miss a file, or if the administrator has chosen a method.
 */
export async function startSync({ dataDirectory, configFile }: ServerOptions): Promise<Settings> {
  const data = await resolved(dataDirectory);
  const [disks, outer] = [await disksOf(data), await outerFoldersOf(data)];
  // PostgreSQL follows the links to its WAL and its tablespaces, but does not notice a mount, not even on pg_wal.
  const isReached = (disk: string): boolean =>
    disk === data || (!isWithin(disk, data) && [...outer.values()].includes(disk));
  if (!disks.every(isReached) || !(await canSyncAtOnce(disks))) return {};
  const files = [configFile || join(data, 'postgresql.conf'), join(data, 'postgresql.auto.conf')];
  return (await isSetIn(files)) ? {} : { [SETTING]: 'syncfs' };
}

/** `postgres -C` cannot tell a chosen value from the default. */
async function isSetIn(paths: readonly string[]): Promise<boolean> {
  const all = new Set(paths);
  for (const path of all) {
    if ((await stat(path).catch(() => undefined))?.isDirectory() === true) {
      const names = await namesIn(path).catch(() => []);
      for (const name of names) if (name.endsWith('.conf')) all.add(await resolved(join(path, name)));
      continue;
    }
    // PostgreSQL reports a file that it cannot read.
    const text = await readUserBytes(path, { limit: LARGE_FILE }).then(String, () => '');
    if (SETTING in settingsIn(text)) return true;
    for (const named of filesNamedIn(text, 'settings'))
      if (named.syntax === 'settings') all.add(await resolved(resolve(dirname(path), named.path)));
  }
  return false;
}

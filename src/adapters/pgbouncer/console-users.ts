import { dirname, resolve } from 'node:path';
import { LARGE_FILE, readUserBytes } from '../../util/files/user-file.js';
import { iniItems } from './ini-syntax.js';

/** PgBouncer's own limit. */
const DEEPEST_INCLUDE = 10;

/**
 * The values of admin_users in these configuration files, and in the files that they include. Unlike
 * the console, the files also answer while a PgBouncer is down. A file that pgcm cannot read is left out.
 */
export async function consoleUsersIn(
  files: readonly string[],
  signal: AbortSignal,
  depth = 0,
): Promise<readonly string[]> {
  const lists: string[] = [];
  for (const file of depth > DEEPEST_INCLUDE ? [] : files) {
    const text = await readUserBytes(file, { limit: LARGE_FILE, signal }).then(String, () => '');
    for (const item of iniItems(text)) {
      if (item.kind === 'entry' && item.key === 'admin_users') lists.push(item.value);
      if (item.kind === 'include')
        lists.push(...(await consoleUsersIn([resolve(dirname(file), item.path)], signal, depth + 1)));
    }
  }
  signal.throwIfAborted();
  return lists;
}

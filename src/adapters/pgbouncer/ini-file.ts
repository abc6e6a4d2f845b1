import { dirname, resolve } from 'node:path';
import { LARGE_FILE, readUserBytes } from '../../util/files/user-file.js';
import { iniItems, type IniItem } from './ini-syntax.js';

/** PgBouncer's own limit. */
const DEEPEST_INCLUDE = 10;

/** The items of a pgbouncer.ini, with those of each included file in its place. A file that pgcm cannot read is left out. */
export async function itemsOfFile(file: string, signal: AbortSignal, depth = 0): Promise<readonly IniItem[]> {
  if (depth > DEEPEST_INCLUDE) return [];
  const text = await readUserBytes(file, { limit: LARGE_FILE, signal }).then(String, () => '');
  signal.throwIfAborted();
  return withIncluded([...iniItems(text)], file, signal, depth);
}

/** The same for items that are meant for `file`. */
export async function withIncluded(
  items: readonly IniItem[],
  file: string,
  signal: AbortSignal,
  depth = 0,
): Promise<readonly IniItem[]> {
  const parts: (readonly IniItem[])[] = [];
  for (const item of items) {
    const included = item.kind === 'include' ? resolve(dirname(file), item.path) : undefined;
    parts.push(included === undefined ? [item] : await itemsOfFile(included, signal, depth + 1));
  }
  return parts.flat();
}

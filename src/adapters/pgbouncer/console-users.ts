import { itemsOfFile } from './ini-file.js';

/**
 * The values of admin_users in these configuration files, and in the files that they include. Unlike
 * the console, the files also answer while a PgBouncer is down. A file that pgcm cannot read is left out.
 */
export async function consoleUsersIn(
  files: readonly string[],
  signal: AbortSignal,
): Promise<readonly string[]> {
  const items = await Promise.all(files.map((file) => itemsOfFile(file, signal)));
  return items
    .flat()
    .flatMap((item) => (item.kind === 'entry' && item.key === 'admin_users' ? item.value : []));
}

import type { PrimaryDatabases } from '../../domain/routing/bouncer-config.js';
import { iniItems } from './ini-syntax.js';

/**
 * Finds the databases in a pgbouncer.ini that list `address` in their `host=` setting. Does not follow %include lines.
 * For the format see https://www.pgbouncer.org/config.html, "Section [databases]".
 * @param source the source of an import, which stands in for the primary
 */
export function leadsTo(ini: string, address: string, source?: string): PrimaryDatabases {
  const databases = new Map<string, string>();
  const named = new Set<string>();
  let otherwise: string | undefined;
  for (const [name, connection] of databaseEntries(ini)) {
    const host = connectionValue(connection, 'host');
    const leadsThere =
      host !== undefined && host.split(',').some((one) => [address, source].includes(one.trim()));
    if (name !== '*') named.add(name);
    if (name === '*') otherwise = leadsThere ? host : undefined;
    else if (leadsThere) databases.set(name, host);
    else databases.delete(name);
  }
  return { databases, otherwise, named };
}

/**
 * Finds the databases whose `host=` is empty or has an empty list entry, as in `host=a,,b`. With an empty host,
 * PgBouncer would either connect to the local unix socket, or mistake the next setting for the host name.
 */
export function withoutHost(ini: string): readonly string[] {
  const found: string[] = [];
  for (const [name, connection] of databaseEntries(ini)) {
    const bare = connection.replace(/'(?:[^']|'')*'/g, (quoted) => (quoted === "''" ? '' : 'quoted'));
    for (const [, host = ''] of bare.matchAll(/(?:^|\s)host\s*=\s*(\S*)/g)) {
      if (host.includes('=') || host.split(',').includes('')) found.push(name);
    }
  }
  return found;
}

/** Whether the file has no database, like Debian's default. An included file may have one. */
export function servesNobody(ini: string): boolean {
  return [...databaseEntries(ini)].length === 0 && [...iniItems(ini)].every(({ kind }) => kind !== 'include');
}

/**
 * The entries of [databases], in the order of the file. If several entries have the same name, PgBouncer uses the last
 * one.
 */
export function* databaseEntries(ini: string): Generator<readonly [name: string, connection: string]> {
  let section = '';
  for (const item of iniItems(ini)) {
    if (item.kind === 'heading') section = item.name.trim().toLowerCase();
    else if (item.kind === 'entry' && section === 'databases') yield [item.key, item.value];
  }
}

/**
 * Returns the value of `key` in a connection string. If the key is repeated, the last value wins. The value may be in
 * single quotes, where '' means one quote.
 */
export function connectionValue(connection: string, key: string): string | undefined {
  let found: string | undefined;
  for (const [, name, quoted, plain] of connection.matchAll(
    /([\w-]+)\s*=\s*(?:'((?:[^']|'')*)'|([^\s']\S*))/g,
  )) {
    if (name === key) found = quoted?.replaceAll("''", "'") ?? plain;
  }
  return found;
}

import { HOST_ROLE } from '../cluster/host-logins.js';
import type { Finding } from '../checks/finding.js';
import { ofEndpoints } from '../problems/findings/endpoints.js';

/** Which roles and databases clients cannot use through PgBouncer, because of their names. */

export const shutOutReasons = [
  'console-user',
  'own-prefix',
  'too-long',
  'console-database',
  'other',
] as const;

export interface ShutOut {
  /** A database if `why` is `console-database`, and otherwise a role. */
  readonly name: string;
  readonly why: (typeof shutOutReasons)[number];
}

/** A role that may log in to PgBouncer. `secret` is its password, or the SCRAM hash from PostgreSQL. */
export interface ClientRole {
  readonly name: string;
  readonly secret: string;
}

/** How far a proxy has got with copying the roles and rules to its PgBouncers. */
export interface ClientCopy {
  /** `told`: it hears of each change, and confirms it. `rounds`: it only copies regularly. `none`: it copies nothing. */
  readonly mode: 'told' | 'rounds' | 'none';
  /** The last announced change that all its PgBouncers have loaded. */
  readonly change?: string | undefined;
  /** Why they may be outdated. */
  readonly error?: string | undefined;
}

/** Reads PgBouncer's auth_file. */
export const usersIn = (file: string): readonly ClientRole[] =>
  [...file.matchAll(/^"((?:[^"]|"")*)"[ \t]+"((?:[^"]|"")*)"/gm)].map(([, name = '', secret = '']) => ({
    name: name.replaceAll('""', '"'),
    secret: secret.replaceAll('""', '"'),
  }));

/** The name of PgBouncer's admin console. In pgcm's template, it is also the name of the console's only user. */
export const CONSOLE = 'pgbouncer';

/** In bytes. At a longer text, PgBouncer stops reading its auth_file, and all later roles lose their passwords. */
const LONGEST = { name: 127, secret: 2_047 };

const sizeInFile = (text: string): number => new TextEncoder().encode(text.replaceAll('"', '""')).length;

/**
 * Why a role must stay out of PgBouncer's auth_file, or undefined if it may be there.
 * @param consoleUsers pgcm's own user, and the values of admin_users
 */
export function whyNotListed(
  { name, secret }: ClientRole,
  consoleUsers: readonly string[],
): ShutOut['why'] | undefined {
  if (consoleUsers.some((list) => isInList(name, list))) return 'console-user';
  return sizeInFile(name) > LONGEST.name || sizeInFile(secret) > LONGEST.secret ? 'too-long' : undefined;
}

/** PgBouncer searches the list as a text. So the list `a, b` also admits a role with the name `a, b`. */
export function isInList(name: string, list: string): boolean {
  const plain = (text: string): string => ` ${text.replace(/[\s,]/g, ' ')} `;
  return plain(list).includes(plain(name));
}

export const describeShutOut = (one: ShutOut): Finding => ofEndpoints('name-shut-out', [], one);

/** SQL for the roles and databases with a name that pgcm or PgBouncer has reserved. It needs no privileges. */
export const RESERVED_NAMES = `
  SELECT datname::text AS name, 'console-database' AS why FROM pg_database WHERE datname = '${CONSOLE}'
  UNION ALL
  SELECT rolname::text, 'own-prefix' FROM pg_roles
  WHERE rolcanlogin AND NOT rolsuper AND NOT rolreplication AND rolname ~ '^pgcm'
    AND rolname NOT IN ('pgcm', 'pgcm_proxy', current_user) AND rolname !~ '${HOST_ROLE.source}'
  ORDER BY 2, 1`;

import { escapeLiteral } from 'pg';
import { DATABASE_SHUT, type ClientWay, type LoginRule } from '../../../domain/checks/rehearsal.js';
import { textOf, type Session } from '../client/connection.js';
import { HAS_OWN_LIMIT } from '../databases/limits.js';

/** PostgreSQL checks these things after the password, and only at a login. Every role may read them. */
const rulesOf = (roles: readonly string[], databases: readonly string[]): string => `
    SELECT c.role, c.database, CASE
      WHEN r.oid IS NULL THEN 'role-is-missing'
      WHEN d.oid IS NULL THEN 'database-is-missing'
      WHEN NOT d.datallowconn THEN '${DATABASE_SHUT}'
      WHEN NOT r.rolcanlogin THEN 'role-has-nologin'
      WHEN r.rolvaliduntil < now() THEN 'password-has-expired'
      WHEN r.rolsuper THEN NULL
      WHEN r.rolconnlimit = 0 THEN 'role-has-limit-0'
      WHEN d.datconnlimit = 0 THEN 'database-has-limit-0'
      WHEN NOT has_database_privilege(r.oid, d.oid, 'CONNECT') THEN 'role-lacks-connect'
      END AS why,
      NOT r.rolsuper AND (r.rolconnlimit > 0 OR d.datconnlimit > 0 AND NOT ${HAS_OWN_LIMIT}) AS is_limited
    FROM unnest(${asArray(roles)}, ${asArray(databases)}) AS c (role, database)
    LEFT JOIN pg_roles r ON r.rolname = c.role LEFT JOIN pg_database d ON d.datname = c.database
    ORDER BY 1, 2`;

/** With parameters, the query would run under the site's settings behind a pooler. */
const asArray = (names: readonly string[]): string => `ARRAY[${names.map(escapeLiteral).join()}]::text[]`;

export type Client = NonNullable<ClientWay['client']>;

export async function readLoginRules(
  connection: Session,
  clients: readonly Client[],
): Promise<readonly LoginRule[]> {
  const sql = rulesOf(
    clients.map(({ user }) => user),
    clients.map(({ database }) => database),
  );
  return (await connection.query(sql)).map(({ role, database, why, is_limited: isLimited }) => ({
    user: textOf(role),
    database: textOf(database),
    whyClosed: (why ?? undefined) as LoginRule['whyClosed'],
    isLimited: isLimited === true,
  }));
}

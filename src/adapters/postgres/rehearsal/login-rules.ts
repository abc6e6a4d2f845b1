import { DATABASE_SHUT, type ClientWay, type LoginRule } from '../../../domain/checks/rehearsal.js';
import { textOf, type Connection } from '../client/connection.js';

/** PostgreSQL checks these things after the password, and only at a login. Every role may read them. */
const RULES = `
    SELECT c.role, c.database, CASE
      WHEN r.oid IS NULL THEN 'the role does not exist'
      WHEN d.oid IS NULL THEN 'the database does not exist'
      WHEN NOT d.datallowconn THEN '${DATABASE_SHUT}'
      WHEN NOT r.rolcanlogin THEN 'the role has NOLOGIN'
      WHEN r.rolvaliduntil < now() THEN 'the password has expired (VALID UNTIL)'
      WHEN r.rolsuper THEN NULL
      WHEN r.rolconnlimit = 0 THEN 'the role has CONNECTION LIMIT 0'
      WHEN d.datconnlimit = 0 THEN 'the database has CONNECTION LIMIT 0'
      WHEN NOT has_database_privilege(r.oid, d.oid, 'CONNECT') THEN 'the role lacks the privilege CONNECT'
      END AS why,
      NOT r.rolsuper AND (r.rolconnlimit > 0 OR d.datconnlimit > 0) AS is_limited
    FROM unnest($1::text[], $2::text[]) AS c (role, database)
    LEFT JOIN pg_roles r ON r.rolname = c.role LEFT JOIN pg_database d ON d.datname = c.database
    ORDER BY 1, 2`;

export type Client = NonNullable<ClientWay['client']>;

export async function readLoginRules(
  connection: Pick<Connection, 'query'>,
  clients: readonly Client[],
): Promise<readonly LoginRule[]> {
  const names = [clients.map(({ user }) => user), clients.map(({ database }) => database)];
  return (await connection.query(RULES, names)).map(({ role, database, why, is_limited: isLimited }) => ({
    user: textOf(role),
    database: textOf(database),
    whyClosed: why === null ? undefined : textOf(why),
    isLimited: isLimited === true,
  }));
}

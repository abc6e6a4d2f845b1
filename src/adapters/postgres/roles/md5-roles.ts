import { textOf, type Session } from '../client/connection.js';

/**
 * SQL that selects from the roles that only their md5 password keeps out of PgBouncer. pgcm does not copy md5 hashes to
 * the hosts, because such a hash is enough to log in.
 */
export const fromMd5Roles = (exceptListed: boolean): string => `
  FROM pg_authid
  WHERE rolcanlogin AND NOT rolsuper AND NOT rolreplication AND rolname !~ '^pgcm' AND rolpassword LIKE 'md5%'
    AND (rolvaliduntil IS NULL OR rolvaliduntil > now())
    ${exceptListed ? 'AND rolname::text NOT IN (SELECT name FROM pgcm.clients())' : ''}`;

/** The function of an ordinary role must never run with the rights of a superuser. */
export const HAS_TRUSTED_LIST = `
  SELECT rolsuper FROM pg_proc p JOIN pg_roles r ON r.oid = proowner WHERE p.oid = to_regprocedure('pgcm.clients()')`;

/** The first of these roles. None if PgBouncer does not get its roles from this PostgreSQL. Needs a superuser. */
export async function md5Roles(session: Session): Promise<readonly string[]> {
  const [any] = await session.query(
    `SELECT (${HAS_TRUSTED_LIST}) AS has_list ${fromMd5Roles(false)} LIMIT 1`,
  );
  if (any?.['has_list'] !== true) return [];
  // A site's own function may fail. The proxies report that.
  const rows = await session
    .query(`SELECT quote_ident(rolname) AS name ${fromMd5Roles(true)} ORDER BY rolname LIMIT 100`)
    .catch(() => []);
  return rows.map(({ name }) => textOf(name));
}

import { hostname } from 'node:os';
import { psqlCommand, sql, type Local } from '../programs/postgres.js';
import type { System } from '../system.js';

/**
 * The roles that only their md5 password keeps out of PgBouncer. pgcm does not copy md5 hashes to the hosts, because such
 * a hash is enough to log in. The list is a JSON array, because a name can contain a line break.
 */
const md5Roles = (exceptListed: boolean): string => `
  SELECT coalesce(json_agg(quote_ident(rolname) ORDER BY rolname), '[]') FROM pg_authid
  WHERE rolcanlogin AND NOT rolsuper AND NOT rolreplication AND rolname !~ '^pgcm' AND rolpassword LIKE 'md5%'
    AND (rolvaliduntil IS NULL OR rolvaliduntil > now())
    ${exceptListed ? 'AND rolname::text NOT IN (SELECT name FROM pgcm.clients())' : ''}`;

/** Returns a warning about the roles with md5 passwords in the local PostgreSQL, or '' if there is nothing to say. */
export async function md5Warning(system: System, server: Local): Promise<string> {
  // The function of an ordinary role must never run with the rights of a superuser.
  const isTrusted = `SELECT rolsuper FROM pg_proc p JOIN pg_roles r ON r.oid = proowner
    WHERE p.oid = to_regprocedure('pgcm.clients()')`;
  const hasList = (await sql(system, server, isTrusted)) === 't';
  const roles = JSON.parse(await sql(system, server, md5Roles(hasList))) as readonly string[];
  const makesMore = (await sql(system, server, 'SHOW password_encryption')) === 'md5';
  const psql = psqlCommand(server);
  const aboutRoles = `
Warning: these roles have md5 passwords, and cannot log in through PgBouncer: ${roles.join(', ')}
Set the password of each one again. It can be the same password, and md5 lines in pg_hba.conf still work. On the primary, run:
  ${psql} -c "SET password_encryption = 'scram-sha-256'" -c '\\password ROLE'
If you cannot, see "Roles with md5 passwords" in docs/security.md.
`;
  const aboutSetting = `
Warning: PostgreSQL on ${hostname()} stores new passwords as md5, which PgBouncer does not get. On each database host, run:
  ${psql} -c "ALTER SYSTEM SET password_encryption = 'scram-sha-256'" -c 'SELECT pg_reload_conf()'
`;
  return (roles.length > 0 ? aboutRoles : '') + (makesMore ? aboutSetting : '');
}

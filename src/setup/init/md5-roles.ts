import { hostname } from 'node:os';
import { fromMd5Roles, HAS_TRUSTED_LIST } from '../../adapters/postgres/roles/md5-roles.js';
import { psqlCommand, sql, type Local } from '../programs/postgres.js';
import type { System } from '../system.js';

/** The list is a JSON array, because a name can contain a line break. */
const md5Roles = (exceptListed: boolean): string =>
  `SELECT coalesce(json_agg(quote_ident(rolname) ORDER BY rolname), '[]') ${fromMd5Roles(exceptListed)}`;

/** Returns a warning about the roles with md5 passwords in the local PostgreSQL, or '' if there is nothing to say. */
export async function md5Warning(system: System, server: Local): Promise<string> {
  const hasList = (await sql(system, server, HAS_TRUSTED_LIST)) === 't';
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

import { z } from 'zod';
import type { AccessRule, RemoteLogin } from '../../../domain/checks/checkup.js';
import { textOf, type Connection } from '../client/connection.js';

/** The options of a rule are left out, because they can contain a password. */
const RULES = `
  SELECT type, database::text[] AS databases, user_name::text[] AS users, address, netmask, auth_method
  FROM pg_hba_file_rules WHERE type IS NOT NULL`;

/** A longer file is not compared at all, because its first part says nothing about who is admitted. */
const MOST_RULES = 2_000;

const LOGINS = `
  SELECT DISTINCT usename::text, datname::text, host(client_addr) AS address FROM pg_stat_activity
  WHERE client_addr NOT IN ('127.0.0.1', '::1') AND usename IS NOT NULL ORDER BY 1, 2, 3 LIMIT 500`;

const names = z.array(z.string()).catch([]);

/** Reads pg_hba.conf. Call this only if the file is readable. */
export async function accessRules(connection: Connection): Promise<readonly AccessRule[]> {
  const rows = await connection.query(RULES);
  if (rows.length > MOST_RULES) return [];
  return rows.map((row) => ({
    type: textOf(row['type']),
    databases: names.parse(row['databases']),
    users: names.parse(row['users']),
    address: textOf(row['address']),
    netmask: textOf(row['netmask']),
    method: textOf(row['auth_method']),
  }));
}

export async function remoteLogins(connection: Connection): Promise<readonly RemoteLogin[]> {
  return (await connection.query(LOGINS)).map((row) => ({
    user: textOf(row['usename']),
    database: textOf(row['datname']),
    address: textOf(row['address']),
  }));
}

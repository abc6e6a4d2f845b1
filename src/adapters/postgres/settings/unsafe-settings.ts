import { postgresFault } from '../../../domain/checks/versions.js';
import type { Session } from '../client/connection.js';
import { platform } from '../../../util/this-platform.js';

const QUERY = `
  SELECT concat_ws(' ', 'database ' || datname, 'role ' || rolname, 'has ' || setting) AS found
  FROM pg_db_role_setting LEFT JOIN pg_database d ON d.oid = setdatabase LEFT JOIN pg_roles r ON r.oid = setrole,
       unnest(setconfig) AS setting
  WHERE setting ~ '^synchronous_commit=' AND setting !~ '=(on|true|yes|1|remote_apply)$'
  UNION ALL
  SELECT 'this server has ' || name || ' = ' || setting FROM pg_settings
  WHERE name = 'synchronous_commit' AND setting NOT IN ('on', 'remote_apply')
     OR name = 'max_slot_wal_keep_size' AND setting = '-1' AND source <> 'default'
  ORDER BY found`;

/**
 * Lists the problems that an administrator should fix on the running primary:
 * - synchronous_commit is weaker than `on`. Acknowledged commits can then be lost.
 * - The table of versions knows this release to be bad. A host that was set up by hand reports no versions.
 * - max_slot_wal_keep_size is set to unlimited. While a member is stopped, the other members keep WAL for it in
 *   replication slots. This WAL can fill their disks.
 */
export async function unsafeSettings(connection: Session): Promise<readonly string[]> {
  const settings = (await connection.query(QUERY)).map(({ found }) => String(found));
  const [row] = await connection.query(`SELECT current_setting('server_version_num') AS version`);
  const version = Number(row?.['version']);
  const fault = postgresFault(`${Math.floor(version / 10_000)}.${version % 10_000}`, platform);
  return fault === undefined ? settings : [...settings, fault];
}

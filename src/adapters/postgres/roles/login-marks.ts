import type { LoginGlance, LoginMarks } from '../../../domain/routing/renewal.js';
import { textOf, type Session } from '../client/connection.js';

/** Every role may read what these queries read. A row gets a new xmin with each change, and VACUUM leaves it as it is. */

const versionsIn = (rows: string): string =>
  `(SELECT concat(count(*), ':', sum(xmin::text::bigint)) FROM ${rows})`;

const GLANCE = `
  SELECT concat_ws(' ', extract(epoch FROM pg_conf_load_time()),
      ${['pg_database', 'pg_db_role_setting', 'pg_auth_members'].map(versionsIn).join()}) AS digest,
    json_object_agg(datname, pg_stat_get_db_xact_rollback(oid))::text AS rollbacks
  FROM pg_database`;

/**
 * reset_val follows a reload, even where pgcm's session has set another value. The other contexts are left out, because pgcm
 * itself changes them often, and they take effect without a login. A group passes its memberships on to unknown roles.
 */
const MARKS = `
  SELECT 'cluster' AS kind, '' AS name, concat_ws(' ',
    (SELECT md5(string_agg(concat(name, '=', reset_val), ' ' ORDER BY name)) FROM pg_settings
     WHERE context IN ('user', 'superuser', 'backend', 'superuser-backend') AND name !~ '[.]' OR name = 'server_version'),
    ${versionsIn('pg_db_role_setting WHERE setrole = 0 AND setdatabase = 0')},
    ${versionsIn('pg_auth_members WHERE member IN (SELECT roleid FROM pg_auth_members)')}) AS mark
  UNION ALL SELECT 'database', datname::text,
    concat_ws(' ', oid, xmin, ${versionsIn('pg_db_role_setting WHERE setrole = 0 AND setdatabase = d.oid')})
  FROM pg_database d
  UNION ALL SELECT 'role', rolname::text, concat_ws(' ', oid, rows, versions)
  FROM pg_roles LEFT JOIN (
    SELECT oid, count(*) AS rows, sum(version) AS versions FROM (
      SELECT setrole, xmin::text::bigint FROM pg_db_role_setting
      UNION ALL SELECT member, xmin::text::bigint FROM pg_auth_members) AS own (oid, version)
    GROUP BY oid) AS summed USING (oid)
  WHERE rolcanlogin`;

export async function glanceAtLogins(primary: Session): Promise<LoginGlance> {
  const [row] = await primary.query(GLANCE);
  const rollbacks = JSON.parse(textOf(row?.['rollbacks'])) as Readonly<Record<string, number>>;
  return { digest: textOf(row?.['digest']), rollbacks: new Map(Object.entries(rollbacks)) };
}

export async function loginMarks(primary: Session): Promise<LoginMarks> {
  const rows = Map.groupBy(await primary.query(MARKS), ({ kind }) => kind);
  const of = (kind: string): ReadonlyMap<string, string> =>
    new Map(rows.get(kind)?.map(({ name, mark }) => [textOf(name), textOf(mark)]));
  return { cluster: of('cluster').get('') ?? '', databases: of('database'), roles: of('role') };
}

import { textOf, type Session } from '../client/connection.js';
import { quoteText } from './settings.js';

/**
 * What a role uses in pg_catalog. PUBLIC has all of it at first, and a hardened server may have revoked it. A view calls
 * its functions with the rights of its reader, so those are listed too. Only an overloaded function needs its arguments.
 */
interface CatalogNeeds {
  readonly tables: readonly string[];
  readonly functions: readonly string[];
}

const COMMON_FUNCTIONS = [
  'pg_is_in_recovery',
  'set_config',
  'current_setting(text)',
  'current_setting(text, boolean)',
];

const WAL_FUNCTIONS = [
  ...['pg_control_system', 'pg_control_checkpoint', 'pg_get_replication_slots', 'pg_walfile_name'],
  ...['pg_current_wal_lsn', 'pg_current_wal_flush_lsn', 'pg_current_wal_insert_lsn'],
  ...['pg_last_wal_replay_lsn', 'pg_size_bytes'],
  'pg_logical_emit_message(boolean, text, text)',
  // Since PostgreSQL 17.
  'pg_logical_emit_message(boolean, text, text, boolean)',
];

/** For `askMember` and pg_rewind. */
const STANDBY: CatalogNeeds = {
  tables: ['pg_replication_slots', 'pg_tablespace'],
  functions: [...COMMON_FUNCTIONS, ...WAL_FUNCTIONS, 'pg_replication_slot_advance', 'pg_tablespace_location'],
};

const PROXY: CatalogNeeds = {
  // shobj_description reads the last two.
  tables: [
    ...['pg_database', 'pg_roles', 'pg_auth_members', 'pg_db_role_setting', 'pg_settings'],
    ...['pg_class', 'pg_shdescription'],
  ],
  functions: [
    ...COMMON_FUNCTIONS,
    ...['pg_backend_pid', 'pg_current_xact_id', 'pg_conf_load_time', 'pg_get_userbyid'],
    ...['pg_show_all_settings', 'pg_stat_get_db_xact_rollback'],
    'has_database_privilege(oid, oid, text)',
  ],
};

/** For the role `pgcm`, as the option postgres-user. Of its many functions, only those that sites tend to revoke. */
const MONITOR: CatalogNeeds = {
  tables: [
    ...['pg_class', 'pg_database', 'pg_db_role_setting', 'pg_locks', 'pg_namespace', 'pg_prepared_xacts'],
    ...['pg_proc', 'pg_replication_slots', 'pg_roles', 'pg_settings', 'pg_stat_activity', 'pg_stat_archiver'],
    ...['pg_stat_database', 'pg_stat_replication', 'pg_stat_wal_receiver', 'pg_depend'],
  ],
  functions: [
    ...COMMON_FUNCTIONS,
    ...WAL_FUNCTIONS,
    ...['pg_current_xact_id', 'pg_last_wal_receive_lsn', 'pg_is_wal_replay_paused', 'pg_terminate_backend'],
    ...[
      'pg_lock_status',
      'pg_prepared_xact',
      'pg_show_all_settings',
      'pg_stat_get_activity',
      'pg_backend_pid',
    ],
    ...['pg_stat_get_archiver', 'pg_stat_get_wal_receiver', 'pg_stat_get_wal_senders', 'pg_blocking_pids'],
  ],
};

/** A search by name would lock pg_database. */
const THIS_DATABASE = '(SELECT datid FROM pg_stat_get_activity(pg_backend_pid()))';

const arrayOf = (names: readonly string[]): string => `${quoteText(`{"${names.join('","')}"}`)}::text[]`;

/**
 * SQL for the GRANT statements that pgcm's roles lack in the database postgres, one in each row. It reads only the
 * session's caches, so that a lock on a catalog does not make it wait.
 */
export function missingGrantsQuery(standbyUser: string): string {
  const row = (role: string, { tables, functions }: CatalogNeeds): string =>
    `(${quoteText(role)}, ${arrayOf(tables)}, ${arrayOf(functions)})`;
  // A name alone does not show that a role is pgcm's. Only the setup gives a role the schema.
  return `
    SELECT format('GRANT %s %s TO %s', privilege, string_agg(object, ', ' ORDER BY object), role) AS statement
    FROM (VALUES ${row(standbyUser, STANDBY)}, ${row('pgcm_proxy', PROXY)}, ${row('pgcm', MONITOR)})
           AS needs (name, tables, functions),
         to_regrole(quote_ident(name)) AS role,
         LATERAL (
           SELECT 'CONNECT ON DATABASE', 'postgres' WHERE NOT has_database_privilege(role, ${THIS_DATABASE}, 'CONNECT')
           UNION ALL
           SELECT 'USAGE ON SCHEMA', 'pg_catalog' WHERE NOT has_schema_privilege(role, 'pg_catalog', 'USAGE')
           UNION ALL
           SELECT 'SELECT ON', one FROM unnest(tables) AS one WHERE NOT has_table_privilege(role, one, 'SELECT')
           UNION ALL
           SELECT 'EXECUTE ON FUNCTION', id::regprocedure::text
           FROM unnest(functions) AS one,
                LATERAL (SELECT CASE WHEN one LIKE '%)' THEN to_regprocedure(one)::oid ELSE to_regproc(one)::oid END) AS f (id)
           WHERE NOT has_function_privilege(role, id, 'EXECUTE')
         ) AS lacking (privilege, object)
    WHERE name = ${quoteText(standbyUser)} OR has_schema_privilege(role, to_regnamespace('pgcm'), 'USAGE')
    GROUP BY role, privilege ORDER BY 1`;
}

export async function missingGrants(session: Session, standbyUser: string): Promise<readonly string[]> {
  return (await session.query(missingGrantsQuery(standbyUser))).map((row) => textOf(row['statement']));
}

/**
 * Gives pgcm's roles what they have lost with PUBLIC. Needs a superuser on the primary.
 * @returns the statements that it has run
 */
export async function grantMissing(session: Session, standbyUser: string): Promise<readonly string[]> {
  const grants = await missingGrants(session, standbyUser);
  // A standby may need these privileges before it can confirm a commit.
  const settings = ['transaction_read_only = off', 'synchronous_commit = local', `lock_timeout = '200ms'`];
  if (grants.length > 0)
    await session.query([...settings.map((one) => `SET LOCAL ${one}`), ...grants].join('; '));
  return grants;
}

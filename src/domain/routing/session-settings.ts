/**
 * Finds only PostgreSQL's own functions, operators and tables. With the default path, any role that may create a
 * function in the schema `public` could have that function run with the rights of pgcm (CVE-2018-1058).
 */
export const SAFE_SEARCH_PATH = 'pg_catalog,pg_temp';

/** Whether a statement finishes. A standby refuses serializable transactions. pgcm has deadlines of its own. */
const FINISHING = {
  default_transaction_isolation: 'read committed',
  statement_timeout: '0',
  lock_timeout: '0',
  idle_session_timeout: '0',
  idle_in_transaction_session_timeout: '0',
};

/**
 * The owner of a database can change all of these settings for every session in it, with ALTER DATABASE. Settings that
 * the client sends at login take precedence. Each name must exist in every supported version of PostgreSQL.
 *
 * default_transaction_read_only is left out on purpose: pgcm has to notice a server that refuses writes.
 */
const SETTINGS = {
  // Which code runs, and with whose rights.
  search_path: SAFE_SEARCH_PATH,
  role: 'none',
  local_preload_libraries: '',
  // What a statement and its result mean.
  standard_conforming_strings: 'on',
  array_nulls: 'on',
  transform_null_equals: 'off',
  client_encoding: 'UTF8',
  DateStyle: 'ISO',
  IntervalStyle: 'postgres',
  extra_float_digits: '1',
  bytea_output: 'hex',
  ...FINISHING,
  exit_on_error: 'off',
  jit: 'off',
  max_parallel_workers_per_gather: '0',
};

/** The value of the connection parameter `options` for every session that pgcm opens directly in PostgreSQL. */
export const SESSION_OPTIONS = Object.entries(SETTINGS)
  .map(([name, value]) => `-c ${name}=${value.replaceAll(' ', '\\ ')}`)
  .join(' ');

/**
 * On the cluster's own servers, a statement also ends when pgcm has given it up. Otherwise one more would wait behind a
 * lock after each timeout. A server on Windows, such as the source of an import, would refuse this setting.
 */
export const MEMBER_SESSION_OPTIONS = `${SESSION_OPTIONS} -c client_connection_check_interval=2s`;

/**
 * SQL for a session that could not send SESSION_OPTIONS, because its port may belong to a pooler. A pooler makes up the
 * process id that it announces at login. So this changes no backend that other clients share.
 */
export function finishingStatements(announcedPid: number): string {
  const calls = Object.entries(FINISHING).map(
    ([name, value]) => `pg_catalog.set_config('${name}', '${value}', false)`,
  );
  return `BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL statement_timeout = 0;
    SELECT ${calls.join(', ')} WHERE pg_catalog.pg_backend_pid() OPERATOR(pg_catalog.=) ${announcedPid}; COMMIT`;
}

/** Turns off transaction_timeout. This cannot be done at login, because PostgreSQL 16 and older would refuse the name. */
export const NO_TRANSACTION_TIMEOUT = 'SET transaction_timeout = 0';
export const TRANSACTION_TIMEOUT_MIN_VERSION = 17;

/** An SQL condition: the role with the oid `owner` could act as the role of this session anyway. */
export function isTrustedOwner(owner: string): string {
  return `pg_has_role(${owner}, current_user, 'MEMBER')`;
}

/**
 * Put this before a regular query of pg_file_settings. That view reads the configuration files anew, and logs a line for
 * each missing file of include_if_exists. Only a superuser may turn this off. The statement returns no row.
 */
export const WITHOUT_LOG = `
  SELECT WHERE CASE WHEN current_setting('is_superuser')::bool THEN set_config('log_min_messages', 'fatal', true) IS NULL END;`;

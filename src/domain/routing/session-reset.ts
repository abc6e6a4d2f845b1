/**
 * What PgBouncer runs on a pooled backend after each transaction, so that the next client inherits nothing.
 *
 * DISCARD ALL would also drop the statements that PgBouncer has prepared for the drivers. PgBouncer sends at most 506
 * bytes, and closes the connection if the reset is longer. The reset needs nearly all of them, hence the missing spaces.
 */

/** PgBouncer ignores an error of the reset, and would hand out the backend as it is. With this, an error ends the backend. */
const FAIL_CLOSED = 'exit_on_error=1';

/** A lost SET of these changes results. pg_settings would cover all settings, but takes longer than the whole reset. */
const WATCHED = ['role', 'search_path', 'default_transaction_isolation', 'statement_timeout'] as const;

/**
 * How the reset's queries begin. Each returns rows only if a client has left such state. PgBouncer drops them, but
 * pg_stat_statements counts them for each role.
 */
export const WITNESSES = {
  setting: 'SELECT FROM string_to_table(',
  listen: 'SELECT pg_listening_channels()',
} as const;

/** With NULL, set_config resets a setting, and returns its default. */
const changed = (names: readonly string[]): string =>
  `${WITNESSES.setting}'${names.join(' ')}',' ')n WHERE current_setting(n)<>set_config(n,NULL,'f')`;

/**
 * RESET ALL skips a setting that has its default, and the commit undoes SET LOCAL. So the value stays, and PgBouncer
 * needs no round trip to set it for the next client. That is safe only for what PgBouncer tracks with any template.
 * A client's DateStyle `ISO` would inherit the order of day and month.
 */
const keeping = (names: readonly string[]): readonly string[] =>
  names.map((name) => `SET LOCAL ${name}=DEFAULT`);

const CLEAR = [
  'RESET ALL',
  `SET LOCAL ${FAIL_CLOSED}`,
  'RESET SESSION AUTHORIZATION',
  'RESET ROLE',
  'CLOSE ALL',
  'DISCARD SEQUENCES',
  'DISCARD TEMP',
];

const UNLOCK = 'pg_advisory_unlock_all()';

/** DEALLOCATE ALL cannot spare the drivers' statements. So after the command PREPARE, this cast fails, and ends the backend. */
const FAIL_IF_PREPARED = '(SELECT statement::int FROM pg_prepared_statement()WHERE from_sql)';

/**
 * @param poolsPrepared whether PgBouncer keeps the prepared statements of its clients apart. Otherwise all must go, and
 * no setting stays, because such a PgBouncer does not pass on an empty application_name.
 * @param readOnly the SET of the read-only endpoint
 */
export function sessionReset(poolsPrepared: boolean, readOnly?: string): string {
  const release = poolsPrepared ? `${UNLOCK},${FAIL_IF_PREPARED}` : UNLOCK;
  const unprepare = poolsPrepared ? [] : ['DEALLOCATE ALL'];
  const statements =
    readOnly === undefined
      ? [
          changed(WATCHED),
          ...keeping(poolsPrepared ? ['application_name', 'TimeZone'] : []),
          ...CLEAR,
          ...unprepare,
          `${WITNESSES.listen}WHERE concat(${release})=''`,
          'UNLISTEN*',
        ]
      : [
          // A standby refuses a serializable query, and LISTEN. The block takes the bytes of two settings.
          'BEGIN ISOLATION LEVEL READ COMMITTED',
          changed(WATCHED.filter((name) => name !== 'statement_timeout')),
          ...keeping(poolsPrepared ? ['application_name'] : []),
          ...CLEAR,
          ...unprepare,
          `SELECT ${release}`,
          'UNLISTEN*',
          readOnly,
          'END',
        ];
  return [`SET ${FAIL_CLOSED}`, ...statements].join(';');
}

export const isOwnReset = (query: string): boolean => query.startsWith('SET exit_on_error=1;');

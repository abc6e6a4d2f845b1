/** What differs from a direct connection in transaction mode. endpoint-parity.test.ts has scripts for each row. */
export const DIFFERENCES = {
  set: {
    client: '`SET` or `set_config` outside of a transaction, such as a schema or an isolation level',
    gets: "the role's default in its next transaction. Use `SET LOCAL` or `ALTER ROLE`",
    isSilent: true,
  },
  role: {
    client: '`SET ROLE`',
    gets: 'its login role in its next transaction. Use `SET LOCAL ROLE`',
    isSilent: true,
  },
  listen: { client: '`LISTEN`', gets: 'no notification', isSilent: true },
  lock: {
    client: '`pg_advisory_lock`',
    gets: 'no lock after the transaction. Use `pg_advisory_xact_lock`',
    isSilent: true,
  },
  reset: {
    client: '`RESET ALL` or `DISCARD ALL`',
    gets: "the role's defaults, instead of its connection string's `TimeZone`, `application_name` and the like",
    isSilent: true,
  },
  custom: {
    client: 'a custom setting that it has never set',
    gets: "`''` instead of NULL, if another client has set it",
    isSilent: true,
  },
  digits: {
    client: '`extra_float_digits` in its connection string',
    gets: "the role's default, if PgBouncer has started with all databases pooled",
    isSilent: true,
  },
  objects: {
    client: 'a temporary table, a cursor `WITH HOLD`, `PREPARE` or `currval`',
    gets: 'an error in its next transaction',
    isSilent: false,
  },
  unnamed: {
    client: 'an unnamed statement that it has prepared in an earlier transaction, as lib/pq does',
    gets: 'an error',
    isSilent: false,
  },
  startup: {
    client: 'other settings in its connection string, such as `statement_timeout`',
    gets: 'a refused login if PgBouncer has started with all databases pooled. Use `ALTER ROLE`',
    isSilent: false,
  },
} as const;

export type ParityDifference = keyof typeof DIFFERENCES;

/** The table for docs/connect.md. */
export function differencesTable(): string {
  const rows = Object.values(DIFFERENCES).map(
    ({ client, gets, isSilent }) => `| ${client} | ${gets} | ${isSilent ? '**no**' : 'yes'} |`,
  );
  return ['| a client uses | and gets | is it told? |', '| --- | --- | --- |', ...rows].join('\n');
}

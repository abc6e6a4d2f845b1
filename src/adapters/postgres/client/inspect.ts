import { describeError, PgcmError } from '../../../domain/errors.js';
import type { OpenTransaction, PostgresInspection } from '../../../domain/checks/inspection.js';
import type { Terminated } from '../../../domain/cluster/node-api.js';
import type { Milliseconds } from '../../../domain/time.js';
import { sleep } from '../../../util/time/deadline.js';
import {
  INSUFFICIENT_PRIVILEGE,
  missingRight,
  sqlState,
  textOf,
  WRITTEN_TIMELINE,
  type Connection,
  type Row,
} from './connection.js';
import { inspectSenders } from './senders.js';
import { Statement } from '../../../domain/checks/statements.js';

const QUERY_LENGTH = 200;

/**
 * The maximum number of transactions that `inspectPostgres` returns. There may be thousands of open transactions, more
 * than anybody would read.
 */
const MOST_TRANSACTIONS = 200;

/**
 * Queries the state of the server. On a streaming standby, `timeline` comes from the walreceiver, because the control
 * file may still contain an older timeline.
 */
const STATE = `
  SELECT pg_has_role(current_user, 'pg_read_all_stats', 'USAGE') AS sees_all,
         (SELECT system_identifier FROM pg_control_system())::text AS system_identifier,
         pg_is_in_recovery() AS in_recovery,
         CASE WHEN pg_is_in_recovery()
              THEN COALESCE((SELECT received_tli FROM pg_stat_wal_receiver),
                            (SELECT timeline_id FROM pg_control_checkpoint()))
              ELSE ${WRITTEN_TIMELINE}
         END AS timeline,
         EXISTS (SELECT FROM pg_stat_wal_receiver WHERE status = 'streaming') AS receiving`;

/**
 * When the transaction began. PostgreSQL clears xact_start if a transaction fails, although the client keeps its server
 * connection until it rolls back. Such a transaction counts from its last statement.
 */
const STARTED = `COALESCE(xact_start, CASE WHEN state = 'idle in transaction (aborted)' THEN state_change END)`;

/**
 * A session of pgcm, or of the pg_rewind that it runs. Any client can choose this application_name. So the session must
 * also have pgcm's own role, or one that may replicate. (pg_basebackup is not a client backend.)
 */
export const IS_OWN = `application_name ~ '^pgcm( |$)' AND EXISTS (
  SELECT FROM pg_roles r WHERE r.oid = usesysid AND (r.rolname = current_user OR r.rolreplication OR r.rolsuper))`;

/** Clients with an open transaction, except pgcm itself. */
const OPEN_TRANSACTIONS = `
  FROM pg_stat_activity
  WHERE backend_type = 'client backend' AND ${STARTED} IS NOT NULL AND pid <> pg_backend_pid() AND NOT (${IS_OWN})`;

const AGE_MS = `(extract(epoch FROM clock_timestamp() - ${STARTED}) * 1000)::bigint::float8`;

const TRANSACTIONS = `
  SELECT pid, usename::text, datname::text, application_name, COALESCE(host(client_addr), '') AS address,
         ${AGE_MS} AS age_ms, COALESCE(state, '') AS state, left(query, ${QUERY_LENGTH}) AS query
  ${OPEN_TRANSACTIONS}
  ORDER BY ${STARTED}, pid LIMIT ${MOST_TRANSACTIONS}`;

/** The parameter `what` is the name of the server. It is used in error messages. */
export async function inspectPostgres(
  connection: Connection,
  what: string,
  signal: AbortSignal,
): Promise<PostgresInspection> {
  const [state = {}] = await connection.query(STATE);
  if (state['sees_all'] !== true) {
    throw missingRight(
      what,
      'the role of pgcm is not allowed to see other sessions and walsenders',
      'GRANT pg_monitor to the role named in the postgres-user option',
    );
  }
  const transactions = await connection.query(TRANSACTIONS);
  const inRecovery = state['in_recovery'] === true;
  return {
    systemIdentifier: String(state['system_identifier']),
    inRecovery,
    timeline: Number(state['timeline'] ?? 0),
    receiving: state['receiving'] === true,
    senders: await inspectSenders(connection, inRecovery, signal),
    transactions: transactions.map(toTransaction),
  };
}

function toTransaction(row: Row): OpenTransaction {
  return {
    pid: Number(row['pid']),
    ...clientIn(row),
    age: Math.max(0, Number(row['age_ms'])),
    state: textOf(row['state']),
    query: new Statement(textOf(row['query'])),
  };
}

const CHECK_INTERVAL: Milliseconds = 50;

const BLOCKERS = `
  SELECT pid, usename::text, ${AGE_MS} AS age_ms, ${STARTED}::text AS started
  ${OPEN_TRANSACTIONS} AND ${AGE_MS} >= $1
  ORDER BY ${STARTED}, pid`;

/**
 * Terminates a backend only if it is still in the transaction that the BLOCKERS query found. In the meantime, the pid
 * may have been reused for another client, or the client may have begun another transaction.
 */
const TERMINATE_BACKEND = `SELECT pg_terminate_backend(pid) AS ended ${OPEN_TRANSACTIONS} AND pid = $1 AND ${STARTED} = $2::timestamptz`;

const STILL_THERE = `SELECT pid ${OPEN_TRANSACTIONS} AND pid = ANY($1) AND ${STARTED} = ANY($2::timestamptz[])`;

/**
 * Terminates the backends whose transaction has been open for at least `olderThan`, and waits until these backends are
 * gone.
 * @throws PgcmError `refused` if pgcm's role lacks the privilege to terminate some of these backends. The error names
 * them. The other backends are terminated nevertheless.
 */
export async function terminateBlockers(
  connection: Connection,
  olderThan: Milliseconds,
  what: string,
  signal: AbortSignal,
): Promise<readonly Terminated[]> {
  const ended: Row[] = [];
  const kept: { readonly row: Row; readonly error: unknown }[] = [];
  for (const row of await connection.query(BLOCKERS, [olderThan])) {
    try {
      const [answer] = await connection.query(TERMINATE_BACKEND, [row['pid'], row['started']]);
      if (answer?.['ended'] === true) ended.push(row);
    } catch (error) {
      if (sqlState(error) !== INSUFFICIENT_PRIVILEGE) throw error;
      kept.push({ row, error });
    }
  }
  await untilGone(connection, ended, signal);
  if (kept.length > 0) {
    const names = kept.map(({ row }) => `pid ${Number(row['pid'])} of ${String(row['usename'])}`).join(', ');
    const cause = kept[0]?.error;
    throw missingRight(
      what,
      `the role of pgcm is not allowed to terminate ${names} (${describeError(cause)})`,
      'GRANT pg_signal_backend to the role named in the postgres-user option. Only a superuser may terminate the backends of superusers',
      cause,
    );
  }
  return ended.map((row) => ({
    pid: Number(row['pid']),
    user: String(row['usename']),
    age: Math.max(0, Number(row['age_ms'])),
  }));
}

/**
 * Waits until the terminated backends are gone. pg_terminate_backend only sends a signal, and a backend may need a
 * moment to exit.
 */
async function untilGone(connection: Connection, ended: readonly Row[], signal: AbortSignal): Promise<void> {
  const pids = ended.map((row) => row['pid']);
  const started = ended.map((row) => row['started']);
  while (pids.length > 0) {
    if ((await connection.query(STILL_THERE, [pids, started])).length === 0) return;
    if ((await sleep(CHECK_INTERVAL, signal)) === 'aborted') {
      throw new PgcmError(
        'aborted',
        `interrupted while waiting for ${pids.length} terminated backends to exit`,
      );
    }
  }
}

/** Who is behind a row of pg_stat_activity. The query must name the client's host `address`. */
export function clientIn(row: Row): Pick<OpenTransaction, 'user' | 'database' | 'application' | 'address'> {
  return {
    user: textOf(row['usename']),
    database: textOf(row['datname']),
    application: textOf(row['application_name']),
    address: textOf(row['address']),
  };
}

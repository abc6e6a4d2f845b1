import { PgcmError } from '../../../domain/errors.js';
import type { PostgresInspection, WalSender } from '../../../domain/checks/inspection.js';
import type { Probe, SessionsOrder, Terminated } from '../../../domain/cluster/node-api.js';
import type { Postgres, PostgresState, Replication } from '../../../domain/postgres.js';
import type { Limit, Milliseconds } from '../../../domain/time.js';
import {
  explainDenied,
  missingRight,
  placeOf,
  withConnection,
  WRITTEN_TIMELINE,
  type Connection,
  type PostgresOptions,
  type Row,
} from './connection.js';
import { endIdleSessions } from './idle-sessions.js';
import { inspectPostgres, terminateBlockers } from './inspect.js';
import { SENDERS, toSender } from './senders.js';
import { KeptConnection } from './kept-connection.js';
import { ShutdownCheck } from './shutdown-check.js';
import { extendedBy } from '../../../util/time/limits.js';

export type { PostgresOptions } from './connection.js';

/**
 * Extra time that two methods get on top of the normal timeout: `inspect()` may have to wait for unresponsive standbys,
 * and `terminate()` waits for the terminated backends to exit.
 */
const EXTRA_TIME: Milliseconds = 3_000;

/**
 * This query returns the replay lag of a standby, in bytes. The lag is measured up to the end of the WAL on the
 * upstream server. The walsender reports this position in its messages, and pg_stat_wal_receiver shows it in the column
 * latest_end_lsn. (PostgreSQL's manual describes this column differently.)
 *
 * Until the walsender's first message arrives, latest_end_lsn is null or outdated. During that time, last_msg_send_time
 * and last_msg_receipt_time both show the start time of the walreceiver. So if these two columns are equal, the query
 * assumes that no message has arrived yet.
 *
 * If the standby already has all WAL, the first message comes only after half of wal_sender_timeout. pgcm does not wait
 * that long. If the walreceiver has been idle for a second (wait event WalReceiverMain), pgcm assumes that the standby
 * has all WAL. The query then uses flushed_lsn as the end of the WAL. Before that second is over, the lag is null.
 */
export const LAG = `
  pg_wal_lsn_diff(
    CASE WHEN r.last_msg_send_time IS DISTINCT FROM r.last_msg_receipt_time THEN r.latest_end_lsn
         WHEN clock_timestamp() - r.last_msg_receipt_time > interval '1 s' AND EXISTS (
           SELECT FROM pg_stat_get_activity(r.pid) a WHERE a.pid = r.pid AND a.wait_event = 'WalReceiverMain')
         THEN GREATEST(r.latest_end_lsn, r.flushed_lsn)
    END, pg_last_wal_replay_lsn())::float8 AS lag`;

/** A FROM clause that yields exactly one row, even if no walreceiver runs. */
export const RECEIVER = '(SELECT) AS one LEFT JOIN pg_stat_wal_receiver AS r ON true';

const REPLICATION = `
  SELECT r.pid IS NOT NULL AND r.status IS NULL AS hidden, COALESCE(r.status = 'streaming', false) AS receiving, ${LAG}
  FROM ${RECEIVER}`;

export const lagIn = ({ lag }: Row = {}): number | undefined =>
  typeof lag === 'number' ? Math.max(0, lag) : undefined;

/** A client for the local PostgreSQL server, connected through the Unix socket. Short queries share one connection. */
export class LocalPostgres implements Postgres {
  readonly #options: PostgresOptions;
  readonly #connection: KeptConnection;
  readonly #shutdown = new ShutdownCheck(() => this.close());
  /** Queries run one after the other. */
  #queue: Promise<unknown> = Promise.resolve();

  /**
   * `onEnd` is called when the server closes the connection. This usually means that the server is stopping or has
   * died.
   */
  constructor(options: PostgresOptions, onEnd: () => void = () => undefined) {
    this.#options = options;
    this.#connection = new KeptConnection(options, onEnd);
  }

  async state(signal: AbortSignal): Promise<PostgresState> {
    const [row] = await this.#ask('SELECT pg_is_in_recovery() AS in_recovery', signal);
    return { inRecovery: row?.['in_recovery'] === true };
  }

  async probe(signal: AbortSignal): Promise<Probe> {
    const [row] = await this.#ask(
      `SELECT pg_is_in_recovery() AS in_recovery,
              CASE WHEN pg_is_in_recovery()
                   THEN (SELECT timeline_id FROM pg_control_checkpoint())
                   ELSE ${WRITTEN_TIMELINE}
              END AS timeline`,
      signal,
    );
    const inRecovery = row?.['in_recovery'] === true;
    const takesWrites = !inRecovery && (await this.#givesOutTransactionId(signal));
    return { inRecovery, timeline: Number(row?.['timeline'] ?? 0), takesWrites };
  }

  /** default_transaction_read_only does not matter: a switchover must not keep clients waiting for it to change. */
  async #givesOutTransactionId(signal: AbortSignal): Promise<boolean> {
    const [row] = await this.#ask('BEGIN; SELECT pg_current_xact_id()::text AS xid; ROLLBACK', signal);
    return typeof row?.['xid'] === 'string';
  }

  async replication(signal: AbortSignal): Promise<Replication> {
    const [row] = await this.#ask(REPLICATION, signal);
    if (row?.['hidden'] === true) {
      const remedy = `GRANT pg_monitor TO ${this.#options.user}`;
      throw missingRight(
        placeOf(this.#options),
        'the database role of pgcm is not allowed to see the WAL receiver',
        remedy,
      );
    }
    return { receiving: row?.['receiving'] === true, lag: lagIn(row) };
  }

  async senders(signal: AbortSignal): Promise<readonly WalSender[]> {
    return (await this.#ask(SENDERS, signal)).map(toSender);
  }

  /**
   * `inspect`, `checkpoint` and `terminate` can be slow. They use their own connections, so that they do not block
   * short queries such as `probe()`.
   */
  inspect(signal: AbortSignal): Promise<PostgresInspection> {
    return this.#withOwnConnection(extendedBy(this.#options.timeout, EXTRA_TIME), signal, (connection, on) =>
      inspectPostgres(connection, placeOf(this.#options), on),
    );
  }

  async checkpoint(signal: AbortSignal): Promise<void> {
    await this.#withOwnConnection(Infinity, signal, async (connection) => {
      try {
        await connection.query('CHECKPOINT');
      } catch (error) {
        const remedy = `GRANT pg_checkpoint TO ${this.#options.user} (before PostgreSQL 15, only a superuser may run CHECKPOINT)`;
        throw explainDenied(error, this.#options, 'run CHECKPOINT', remedy);
      }
    });
  }

  terminate(olderThan: Milliseconds, signal: AbortSignal): Promise<readonly Terminated[]> {
    return this.#withOwnConnection(extendedBy(this.#options.timeout, EXTRA_TIME), signal, (connection, on) =>
      terminateBlockers(connection, olderThan, placeOf(this.#options), on),
    );
  }

  endSessions(order: SessionsOrder, signal: AbortSignal): Promise<readonly number[]> {
    return this.#withOwnConnection(
      extendedBy(this.#options.timeout, order.timeout),
      signal,
      (connection, on) => endIdleSessions(connection, order, on),
    );
  }

  async dataDirectory(signal: AbortSignal): Promise<string> {
    return this.#withOwnConnection(this.#options.timeout, signal, async (connection) => {
      try {
        const [row] = await connection.query('SHOW data_directory');
        const path = row?.['data_directory'];
        if (typeof path === 'string' && path.startsWith('/')) return path;
        throw new PgcmError(
          'invalid-answer',
          `${placeOf(this.#options)}: the setting data_directory is not an absolute path`,
        );
      } catch (error) {
        const remedy = `GRANT pg_monitor TO ${this.#options.user}`;
        throw explainDenied(error, this.#options, 'run SHOW data_directory', remedy);
      }
    });
  }

  #withOwnConnection<T>(
    limit: Limit,
    signal: AbortSignal,
    work: (connection: Connection, signal: AbortSignal) => Promise<T>,
  ): Promise<T> {
    return withConnection(this.#options, limit, signal, work);
  }

  #ask(sql: string, signal: AbortSignal): Promise<readonly Row[]> {
    this.#shutdown.startIfDue({ ...this.#options, host: this.#options.socketDir });
    const answer = this.#queue.then(() => this.#connection.query(sql, signal));
    this.#queue = answer.catch(() => undefined);
    return answer;
  }

  /** Does not wait for the server, which may be frozen. */
  close(): void {
    this.#shutdown.reset();
    this.#connection.close();
  }
}

import {
  UnwritableNames,
  type PrimaryIdentity,
  type ReplicationSnapshot,
  type ReplicationSession,
  type Walsender,
} from '../../../domain/replication/replication.js';
import { describeError, PgcmError } from '../../../domain/errors.js';
import { barrierAround } from '../../../domain/replication/synchronous-names.js';
import type { Milliseconds } from '../../../domain/time.js';
import { monotonic } from '../../../util/time/clock.js';
import { sleep } from '../../../util/time/deadline.js';
import { until } from '../../../util/time/until.js';
import {
  Connection,
  explainDenied,
  placeOf,
  postgresError,
  sqlState,
  WRITTEN_TIMELINE,
  type PostgresOptions,
  type Row,
} from '../client/connection.js';
import { CAN_COPY } from '../client/slot-conditions.js';
import { quoteText, willStay, type Settings } from '../settings/settings.js';
import { appendSettings, isUnwritable } from './append-settings.js';
import { isHolderWriting, takeLock, tryLock } from './names-lock.js';
import { readReplicationSnapshot } from './replication-snapshot.js';
import { SlotGate } from './slot-gate.js';
import { STALL_LIMIT } from '../../../util/time/advancing.js';
import { excuseAt } from '../process/waits.js';
import { spanOf } from '../../../util/time/limits.js';

/** How long another session of pgcm, or of a superuser, may keep the lock before pgcm terminates that session. */
const LOCK_HOLDER_GRACE: Milliseconds = 2_000;
const LOCK_RETRY_INTERVAL: Milliseconds = 50;

/** How often to check for the new setting after a reload. A session sees the new value within a millisecond or two. */
const CHECK_INTERVAL: Milliseconds = 1;

const IDENTITY = `
  SELECT pg_is_in_recovery() AS in_recovery, ${CAN_COPY} AS can_copy,
         (SELECT system_identifier FROM pg_control_system())::text AS system,
         CASE WHEN pg_is_in_recovery() THEN 0
              ELSE ${WRITTEN_TIMELINE}::bigint
         END::float8 AS timeline`;

const WRITE_RECORD = `
  BEGIN; SET LOCAL synchronous_commit = local; SELECT pg_logical_emit_message(true, 'pgcm', 'go on'); COMMIT`;

/** Terminates a walsender. The start time must match too, because the pid may have been reused. */
const END_WALSENDER = `
  SELECT pg_terminate_backend(pid) AS ended FROM pg_stat_get_activity($1)
  WHERE pid = $1 AND backend_start::text = $2 AND backend_type = 'walsender'`;

/**
 * The connection through which pgcm changes synchronous_standby_names while it holds NAMES_LOCK. Callers must send only
 * one query at a time.
 */
export class LockedSession implements ReplicationSession {
  readonly #options: PostgresOptions;
  readonly #connection: Connection;
  readonly #what: string;
  #isShutdown = false;
  /** Undefined if this server cannot keep failover slots. */
  #gate: SlotGate | undefined;
  #identity: PrimaryIdentity = { inRecovery: true, system: '', timeline: 0 };

  private constructor(options: PostgresOptions, connection: Connection) {
    this.#options = options;
    this.#what = placeOf(options);
    this.#connection = connection;
  }

  static async connect(
    options: PostgresOptions,
    signal: AbortSignal,
    connection = Connection.start(options),
  ): Promise<LockedSession> {
    const session = new LockedSession(options, connection);
    await session.#ask(signal, async (connection) => {
      await connection.ready();
      const [row] = await connection.query(IDENTITY);
      session.#identity = {
        inRecovery: row?.['in_recovery'] !== false,
        system: String(row?.['system']),
        timeline: Number(row?.['timeline'] ?? 0),
      };
      if (row?.['can_copy'] === true) session.#gate = await SlotGate.on(connection);
    });
    return session;
  }

  get identity(): PrimaryIdentity {
    return this.#identity;
  }

  get ended(): boolean {
    return this.#isShutdown || this.#connection.ended;
  }

  async lock(signal: AbortSignal): Promise<void> {
    const began = monotonic();
    let patient = began + LOCK_HOLDER_GRACE;
    const isLocked = async (): Promise<boolean> => {
      if (await this.#ask(signal, tryLock)) return true;
      const now = monotonic();
      const isDue = now > patient - LOCK_HOLDER_GRACE / 2 && now - began < STALL_LIMIT;
      if (isDue && (await this.#ask(signal, isHolderWriting))) patient = now + LOCK_HOLDER_GRACE;
      if (await this.#takeLock(now > patient ? 'anybody' : 'ordinary roles', signal)) return true;
      if (now <= patient + spanOf(this.#options.timeout)) return false;
      const why =
        'pgcm tried to terminate the session that holds the lock for synchronous_standby_names, but the lock is still held';
      throw new PgcmError('conflict', `${this.#what}: ${why}`);
    };
    await until(isLocked, { what: this.#what, every: LOCK_RETRY_INTERVAL }, signal);
  }

  #takeLock(from: Parameters<typeof takeLock>[1], signal: AbortSignal): Promise<boolean> {
    return this.#privileged(
      'terminate the session that holds the lock for synchronous_standby_names',
      'pg_signal_backend',
      signal,
      (connection) => takeLock(connection, from),
    );
  }

  look(signal: AbortSignal): Promise<ReplicationSnapshot> {
    return this.#ask(signal, (connection) => readReplicationSnapshot(connection, this.#what));
  }

  setNames(names: string, signal: AbortSignal): Promise<void> {
    return this.#change(names, signal, () => this.#writeNames(names));
  }

  liftBarrier(signal: AbortSignal): Promise<void> {
    return this.#change('', signal, async () => {
      const isLifted = await this.#appendNames('').then(
        () => willStay(this.#connection, this.#settingsFor('')),
        // Only a superuser may append.
        () => false,
      );
      if (!isLifted) await this.#writeNames('');
    });
  }

  async #change(names: string, signal: AbortSignal, write: () => Promise<void>): Promise<void> {
    await this.#privileged(
      'run ALTER SYSTEM SET synchronous_standby_names',
      `ALTER SYSTEM ON PARAMETER synchronous_standby_names TO ${this.#options.user}, and GRANT EXECUTE ON FUNCTION pg_reload_conf()`,
      signal,
      async (connection) => {
        await write();
        await connection.query('SELECT pg_reload_conf()');
        // Wait until this session sees the new value. This proves that the postmaster has the value too, because the
        // postmaster reloads before any session does. Every backend that starts later inherits the new value.
        while ((await readNames(connection)) !== names) {
          if ((await sleep(CHECK_INTERVAL, signal)) === 'aborted' || this.ended) return;
        }
      },
    );
  }

  #settingsFor(names: string): Settings {
    return { ...this.#gate?.prepare(names), synchronous_standby_names: names };
  }

  #appendNames(names: string): Promise<void> {
    return appendSettings(this.#connection, this.#settingsFor(names), this.#settingsFor(barrierAround([])));
  }

  async #writeNames(names: string): Promise<void> {
    try {
      for (const [name, value] of Object.entries(this.#settingsFor(names)))
        await this.#connection.query(`ALTER SYSTEM SET ${name} = ${quoteText(value)}`);
    } catch (error) {
      if (!isUnwritable(error)) throw error;
      await this.#appendNames(names).catch(() => {
        throw new UnwritableNames('unavailable', `${this.#what}: ${describeError(error)}`);
      });
    }
  }

  async keepGate(names: string, signal: AbortSignal): Promise<void> {
    const gate = this.#gate;
    if (gate !== undefined) await this.#ask(signal, () => gate.keep(names));
  }

  async waiting(pids: readonly number[], signal: AbortSignal): Promise<ReadonlySet<number>> {
    const sql = `SELECT pid FROM pg_stat_get_activity(NULL) WHERE wait_event = 'SyncRep' AND pid = ANY($1::int[])`;
    const rows = await this.#query(sql, signal, [pids]);
    return new Set(rows.map((row) => Number(row['pid'])));
  }

  async writeRecord(signal: AbortSignal): Promise<void> {
    await this.#ask(signal, (connection) => connection.work(WRITE_RECORD));
  }

  async end({ pid, started }: Walsender, signal: AbortSignal): Promise<boolean> {
    const [row] = await this.#privileged('terminate a walsender', 'pg_signal_backend', signal, (connection) =>
      connection.query(END_WALSENDER, [pid, started]),
    );
    return row?.['ended'] === true;
  }

  async cancel(pids: readonly number[], signal: AbortSignal): Promise<void> {
    await this.#query('SELECT pg_cancel_backend(pid) FROM unnest($1::int[]) AS pid', signal, [pids]);
  }

  close(): void {
    this.#connection.destroy();
  }

  #query(sql: string, signal: AbortSignal, values?: readonly unknown[]): Promise<readonly Row[]> {
    return this.#ask(signal, (connection) => connection.query(sql, values));
  }

  async #privileged<T>(
    tried: string,
    right: string,
    signal: AbortSignal,
    work: (connection: Connection) => Promise<T>,
  ): Promise<T> {
    return this.#ask(signal, async (connection) => {
      try {
        return await work(connection);
      } catch (error) {
        const remedy = `GRANT ${right} TO ${this.#options.user}, or make this role a superuser`;
        throw explainDenied(error, this.#options, tried, remedy);
      }
    });
  }

  /**
   * Runs `work` with a timeout. An error closes the session, so that the next query cannot receive a late answer to the
   * failed query.
   */
  async #ask<T>(signal: AbortSignal, work: (connection: Connection) => Promise<T>): Promise<T> {
    // Commits may be waiting at a barrier, and an overloaded server might not let the next session in to remove it.
    const isOverloaded = (): boolean =>
      excuseAt(this.#options, this.#connection.backend ?? 'login') === 'overload';
    try {
      return await this.#connection.within(
        this.#options.timeout,
        signal,
        () => work(this.#connection),
        isOverloaded,
      );
    } catch (error) {
      this.#isShutdown ||= isShutdown(error);
      this.close();
      throw postgresError(this.#what, error);
    }
  }
}

/** An SQLSTATE that starts with 57P means that the server is shutting down, or that this backend was terminated. */
function isShutdown(error: unknown): boolean {
  return (
    sqlState(error)?.startsWith('57P') ??
    (error instanceof Error && /^Connection terminated/.test(error.message))
  );
}

async function readNames(connection: Connection): Promise<unknown> {
  const [row] = await connection.query(`SELECT current_setting('synchronous_standby_names') AS names`);
  return row?.['names'];
}

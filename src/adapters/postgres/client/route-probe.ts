import type { Address } from '../../../domain/address.js';
import { describeError, hasCode, PgcmError } from '../../../domain/errors.js';
import type { PrimaryProbe, ProbeFinding, RouteProbe } from '../../../domain/routing/route-probe.js';
import type { Limit, Milliseconds } from '../../../domain/time.js';
import { monotonic } from '../../../util/time/clock.js';
import type { Row } from './connection.js';
import { runWithDeadline } from '../../../util/time/deadline.js';
import { newClient, type Login, type NewClient } from './login.js';
import { findingOf } from './probe-finding.js';
import { ShutdownCheck } from './shutdown-check.js';
import { multipliedBy } from '../../../util/time/limits.js';

export interface PostgresRouteProbeOptions extends Omit<Login, 'host'> {
  /** The time limit for one probe, including the login. By default 1 s. */
  readonly timeout?: Limit;
  /**
   * Whether `find()` keeps its connection open between probes. With an open connection, pgcm notices immediately when
   * PostgreSQL dies. The default is false.
   */
  readonly keeps?: boolean;
}

const TIMEOUT: Milliseconds = 1_000;

/** The kept connection gets this fraction of the timeout. After that, `find` tries a new connection. */
const KEPT_SHARE = 0.3;

const BORROWED_LIMIT: Milliseconds = 150;

/** PostgreSQL logs each statement that fails, so the pause doubles with each failure in a row. */
const PAUSE_AFTER_FAILURE = { min: 500, max: 60_000 } as const;

/** Connects to the server that etcd lists as the primary, and asks whether it accepts writes. */
export class PostgresRouteProbe implements RouteProbe, PrimaryProbe {
  readonly #options: PostgresRouteProbeOptions;
  readonly #shutdown = new ShutdownCheck(() => this.close());
  #kept: ProbeSession | undefined;
  /** The borrowed statements that have last failed. */
  readonly #failed = new Map<string, { readonly pause: Milliseconds; readonly until: Milliseconds }>();
  #onEnd: (address: Address) => void = () => undefined;

  constructor(options: PostgresRouteProbeOptions) {
    this.#options = options;
  }

  /** @param onEnd called when the server closes the connection that `find` has kept open */
  watch(onEnd: (address: Address) => void): void {
    this.#onEnd = onEnd;
  }

  async takesWrites(address: Address, signal: AbortSignal): Promise<boolean> {
    try {
      return await this.#askAnew(address, GIVES_ID, signal, false);
    } catch (error) {
      if (error instanceof PgcmError) throw error;
      throw new PgcmError(
        'unavailable',
        `${this.#what(address)}: ${describeError(error)}. Check probe-user and the log of this PostgreSQL`,
        { cause: error },
      );
    }
  }

  async find(address: Address, signal: AbortSignal): Promise<ProbeFinding> {
    try {
      const kept = await this.#askKept(address, signal);
      if (kept ?? (await this.#askAnew(address, IS_PRIMARY, signal, true))) return { kind: 'writes' };
      return { kind: 'read-only', why: `PostgreSQL at ${address} accepts no writes` };
    } catch (error) {
      return findingOf(error);
    }
  }

  /**
   * Runs a statement on the connection that `find` has kept open, and so without a login. It gets so little time that
   * the probe behind it is not late.
   * @returns undefined if there is no such connection, or if the statement fails. The caller then logs in itself.
   */
  async borrow(address: Address, sql: string, signal: AbortSignal): Promise<readonly Row[] | undefined> {
    const kept = this.#kept;
    const failed = this.#failed.get(sql);
    if (kept?.isOpen !== true || kept.address !== address || monotonic() < (failed?.until ?? 0))
      return undefined;
    this.#failed.delete(sql);
    const limited = `SET LOCAL statement_timeout = ${BORROWED_LIMIT}; ${sql}`;
    return runWithDeadline(this.#what(address), TIMEOUT, signal, () => kept.query(limited)).catch(() => {
      const pause = Math.min(
        failed === undefined ? PAUSE_AFTER_FAILURE.min : 2 * failed.pause,
        PAUSE_AFTER_FAILURE.max,
      );
      this.#failed.set(sql, { pause, until: monotonic() + pause });
      return undefined;
    });
  }

  /** Tells the probe that a login has just worked, so that it needs none of its own to rule out a shutdown. */
  noteLogin(address: string): void {
    if (this.#kept?.address === address) this.#shutdown.postpone();
  }

  close(): void {
    this.#shutdown.reset();
    this.#kept?.destroy();
    this.#kept = undefined;
  }

  /**
   * Runs a probe on the connection that `find` has kept open. Returns undefined if no connection to `address` is open,
   * or if the probe has failed. The caller then tries a new connection.
   */
  async #askKept(address: Address, signal: AbortSignal): Promise<boolean | undefined> {
    const kept = this.#kept;
    if (kept?.isOpen !== true || kept.address !== address) {
      this.close();
      return undefined;
    }
    this.#shutdown.startIfDue({ ...this.#options, host: address, mayBePooled: true });
    try {
      const limit = multipliedBy(this.#timeout, KEPT_SHARE);
      return await runWithDeadline(this.#what(address), limit, signal, () => kept.ask(IS_PRIMARY));
    } catch (error) {
      // Close the connection, so that the next query cannot receive a late answer to this query.
      this.close();
      if (hasCode(error, 'aborted')) throw error;
      if (!hasCode(error, 'timed-out')) this.#onEnd(address);
      return undefined;
    }
  }

  async #askAnew(
    address: Address,
    question: string,
    signal: AbortSignal,
    mayKeep: boolean,
  ): Promise<boolean> {
    const session = new ProbeSession(this.#options, address, () => {
      if (this.#kept === session) this.#onEnd(address);
    });
    let keep = false;
    try {
      const answer = await runWithDeadline(this.#what(address), this.#timeout, signal, async () => {
        await session.connect();
        return await session.ask(question);
      });
      keep = mayKeep && this.#options.keeps === true && session.isOpen;
      if (keep) this.#kept = session;
      return answer;
    } finally {
      if (!keep) session.destroy();
    }
  }

  get #timeout(): Limit {
    return this.#options.timeout ?? TIMEOUT;
  }

  #what(address: Address): string {
    const { port, user } = this.#options;
    return `asking PostgreSQL at ${address}, port ${port}, as ${user} whether it accepts writes`;
  }
}

/**
 * The regular probe uses no transaction id. default_transaction_read_only does not matter: such a primary serves reads,
 * and nothing replaces it, so its clients would wait in vain.
 */
const IS_PRIMARY = `SELECT NOT pg_catalog.pg_is_in_recovery() AS writes`;

/** Asks for a transaction id, which only a primary can assign. */
const GIVES_ID = `BEGIN;
SELECT CASE WHEN NOT pg_is_in_recovery() THEN pg_current_xact_id() IS NOT NULL END AS writes;
ROLLBACK`;

/** A connection that asks a PostgreSQL whether it accepts writes. */
class ProbeSession {
  readonly address: Address;
  readonly #pg: NewClient;
  #isOpen = true;
  #last: Promise<unknown> = Promise.resolve();

  /** @param onEnd called when the server has closed the connection, but not after `destroy` */
  constructor(login: Omit<Login, 'host'>, address: Address, onEnd: () => void = () => undefined) {
    this.address = address;
    this.#pg = newClient({ ...login, host: address, mayBePooled: true });
    // Without this listener, an `error` event would crash the process. The error is not lost: `connect` or `ask` throws
    // it.
    this.#pg.client.on('error', () => undefined);
    this.#pg.socket.once('close', () => {
      if (!this.#isOpen) return;
      this.#isOpen = false;
      onEnd();
    });
  }

  get isOpen(): boolean {
    return this.#isOpen;
  }

  /** @throws the same errors as `connect` of NewClient */
  async connect(): Promise<void> {
    await this.#pg.connect();
  }

  /**
   * @returns whether the server accepts writes
   * @throws any error from the `pg` library
   */
  async ask(question: string): Promise<boolean> {
    return (await this.query(question))[0]?.['writes'] === true;
  }

  /** Statements take turns. */
  async query(sql: string): Promise<readonly Row[]> {
    const answer = this.#last.then(() => this.#pg.query(sql));
    this.#last = answer.catch(() => undefined);
    return (await answer).flatMap(({ rows }) => rows);
  }

  /** Ends the connection without waiting for the server, which may be frozen. */
  destroy(): void {
    this.#isOpen = false;
    this.#pg.close();
  }
}

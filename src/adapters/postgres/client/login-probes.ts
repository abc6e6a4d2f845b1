import { once } from 'node:events';
import { connect } from 'node:net';
import { isUnexplainedWait, type AccessFailure } from '../../../domain/checks/server-access.js';
import { hasCode } from '../../../domain/errors.js';
import { oneLine } from '../../../domain/one-line.js';
import { timerSpan } from '../../../util/time/clock.js';
import type { LoginProbes } from '../../../domain/replication/local-role.js';
import type { Milliseconds } from '../../../domain/time.js';
import { runWithDeadline, sleep } from '../../../util/time/deadline.js';
import { endOrphanedLogins } from '../process/orphaned-logins.js';
import {
  excuseAt,
  ExplainedWait,
  failureOf,
  processesAt,
  runUnlessExplained,
  stallsAt,
} from '../process/waits.js';
import { Connection, placeOf, sqlState, type PostgresOptions } from './connection.js';

const QUEUE_RETRY_INTERVAL: Milliseconds = 100;

/** After a login has timed out, the postmaster gets this share of the same limit. */
const POSTMASTER_SHARE = 0.05;

/** A postmaster that cannot fork says so at once. */
const REFUSAL_LIMIT: Milliseconds = 500;

/** Opens new connections to the local PostgreSQL, and says why they fail. */
export class PostgresLoginProbes implements LoginProbes {
  readonly #options: PostgresOptions;

  constructor(options: PostgresOptions) {
    this.#options = options;
  }

  async login(limit: Milliseconds, signal: AbortSignal): Promise<AccessFailure | undefined> {
    let stalls: readonly string[] = [];
    const halfway = setTimeout(() => (stalls = stallsAt(this.#options)), timerSpan(limit / 2));
    try {
      await this.#attempt('login', limit, signal, async (on) => {
        const connection = Connection.start({ ...this.#options, loginTimeout: Infinity });
        on.addEventListener('abort', () => connection.destroy(), { once: true });
        await connection.ready().finally(() => connection.destroy());
      });
      return undefined;
    } catch (error) {
      if (signal.aborted) throw error;
      const failure = failureOf(error, this.#options);
      if (failure.cause === 'closed' && sqlState(error) === undefined)
        return await this.#askPostmaster(
          failure,
          { cause: 'faulty', detail: 'it hangs up without an answer' },
          signal,
        );
      if (!isUnexplainedWait(failure)) return failure;
      const isStuck =
        stallsAt(this.#options).some((stall) => stalls.includes(stall)) ||
        // The processes of a frozen control group look as if they slept.
        (await this.isFrozen(POSTMASTER_SHARE * limit, signal));
      return { cause: isStuck ? 'stuck' : 'silent' };
    } finally {
      clearTimeout(halfway);
    }
  }

  async isFrozen(limit: Milliseconds, signal: AbortSignal): Promise<boolean> {
    try {
      await this.#attempt('postmaster', limit, signal, (on) => pingPostmaster(this.#options, on));
      return false;
    } catch (error) {
      if (signal.aborted) throw error;
      return hasCode(error, 'timed-out') && !(error instanceof ExplainedWait);
    }
  }

  async explain(error: unknown, signal: AbortSignal): Promise<AccessFailure> {
    const failure = failureOf(error, this.#options);
    return failure.cause === 'closed' ? this.#askPostmaster(failure, failure, signal) : failure;
  }

  endOrphans(): Promise<void> {
    return endOrphanedLogins(processesAt(this.#options));
  }

  /** The `pg` library sees only a closed connection if the postmaster cannot fork. */
  async #askPostmaster(
    ifAbsent: AccessFailure,
    ifForks: AccessFailure,
    signal: AbortSignal,
  ): Promise<AccessFailure> {
    const options = this.#options;
    try {
      const detail = await runWithDeadline(placeOf(options), REFUSAL_LIMIT, signal, (on) =>
        pingPostmaster(options, on),
      );
      return detail === undefined ? ifForks : { cause: 'exhausted', detail };
    } catch {
      return ifAbsent;
    }
  }

  #attempt(
    owing: 'login' | 'postmaster',
    limit: Milliseconds,
    signal: AbortSignal,
    work: (signal: AbortSignal) => Promise<unknown>,
  ): Promise<void> {
    const options = this.#options;
    const repeat = async (on: AbortSignal): Promise<void> => {
      while ((await isQueueFull(work(on))) && (await sleep(QUEUE_RETRY_INTERVAL, on)) === 'elapsed');
    };
    return runUnlessExplained(placeOf(options), limit, signal, () => excuseAt(options, owing), repeat);
  }
}

/**
 * Sends nothing but the end of the stream. The postmaster starts a process, which then closes the connection. This
 * needs no connection slot and no lock, and PostgreSQL logs no error.
 * @returns the postmaster's error, if it could not start that process
 */
export async function pingPostmaster(
  { socketDir: host, port }: Pick<PostgresOptions, 'socketDir' | 'port'>,
  signal: AbortSignal,
): Promise<string | undefined> {
  const socket = connect(host.startsWith('/') ? { path: `${host}/.s.PGSQL.${port}` } : { host, port });
  let answer = '';
  socket.setEncoding('utf8').on('data', (text: string) => (answer ||= text));
  try {
    await once(socket.end(), 'close', { signal });
    // This error has the format of protocol 2: a letter, and a line of text.
    const [, error] = /^E([^\0\n]{1,300})/.exec(answer) ?? [];
    return error && oneLine(error);
  } finally {
    socket.destroy();
  }
}

/** Connections pile up in the socket's queue while the postmaster is frozen. Once it is full, they fail at once. */
async function isQueueFull(connecting: Promise<unknown>): Promise<boolean> {
  try {
    await connecting;
    return false;
  } catch (error) {
    if (error instanceof Error && 'code' in error && error.code === 'EAGAIN') return true;
    throw error;
  }
}

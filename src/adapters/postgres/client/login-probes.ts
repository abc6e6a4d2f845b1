import { once } from 'node:events';
import { connect } from 'node:net';
import type { AccessFailure } from '../../../domain/checks/server-access.js';
import { hasCode } from '../../../domain/errors.js';
import type { LoginProbes } from '../../../domain/replication/local-role.js';
import type { Milliseconds } from '../../../domain/time.js';
import { sleep } from '../../../util/time/deadline.js';
import { endOrphanedLogins } from '../process/orphaned-logins.js';
import { excuseAt, ExplainedWait, failureOf, processesAt, runUnlessExplained } from '../process/waits.js';
import { Connection, placeOf, type PostgresOptions } from './connection.js';

const QUEUE_RETRY_INTERVAL: Milliseconds = 100;

/** After a login has timed out, the postmaster gets this share of the same limit. */
const POSTMASTER_SHARE = 0.05;

/** Opens new connections to the local PostgreSQL, and says why they fail. */
export class PostgresLoginProbes implements LoginProbes {
  readonly #options: PostgresOptions;

  constructor(options: PostgresOptions) {
    this.#options = options;
  }

  async login(limit: Milliseconds, signal: AbortSignal): Promise<AccessFailure | undefined> {
    try {
      await this.#attempt('login', limit, signal, async (on) => {
        const connection = Connection.start({ ...this.#options, loginTimeout: Infinity });
        on.addEventListener('abort', () => connection.destroy(), { once: true });
        await connection.ready().finally(() => connection.destroy());
      });
      return undefined;
    } catch (error) {
      if (signal.aborted) throw error;
      const failure = this.explain(error);
      // The processes of a frozen control group look as if they slept.
      const isStuck = failure.cause === 'silent' && (await this.isFrozen(POSTMASTER_SHARE * limit, signal));
      return isStuck ? { cause: 'stuck' } : failure;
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

  explain(error: unknown): AccessFailure {
    return failureOf(error, this.#options);
  }

  endOrphans(): Promise<void> {
    return endOrphanedLogins(processesAt(this.#options));
  }

  #attempt(
    owing: 'login' | 'postmaster',
    limit: Milliseconds,
    signal: AbortSignal,
    work: (signal: AbortSignal) => Promise<void>,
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
 */
export async function pingPostmaster(
  { socketDir: host, port }: PostgresOptions,
  signal: AbortSignal,
): Promise<void> {
  const socket = connect(host.startsWith('/') ? { path: `${host}/.s.PGSQL.${port}` } : { host, port });
  try {
    await once(socket.end().resume(), 'close', { signal });
  } finally {
    socket.destroy();
  }
}

/** Connections pile up in the socket's queue while the postmaster is frozen. Once it is full, they fail at once. */
async function isQueueFull(connecting: Promise<void>): Promise<boolean> {
  try {
    await connecting;
    return false;
  } catch (error) {
    if (error instanceof Error && 'code' in error && error.code === 'EAGAIN') return true;
    throw error;
  }
}

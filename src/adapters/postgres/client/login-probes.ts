import { once } from 'node:events';
import { connect } from 'node:net';
import { DatabaseError } from 'pg';
import { hasCode } from '../../../domain/errors.js';
import type { LoginOutcome, LoginProbes } from '../../../domain/replication/local-role.js';
import type { Milliseconds } from '../../../domain/time.js';
import { runUnlessHung } from '../../../util/time/cpu-wait.js';
import { sleep } from '../../../util/time/deadline.js';
import { Connection, placeOf, type PostgresOptions } from './connection.js';

const CANNOT_CONNECT_NOW = '57P03';

const QUEUE_RETRY_INTERVAL: Milliseconds = 100;

/** Opens new connections to the local PostgreSQL, to see whether they hang. */
export class PostgresLoginProbes implements LoginProbes {
  readonly #options: PostgresOptions;

  constructor(options: PostgresOptions) {
    this.#options = options;
  }

  login(limit: Milliseconds, signal: AbortSignal): Promise<LoginOutcome> {
    return this.#attempt(limit, signal, async (on) => {
      // The value 0 turns off the timeout of the `pg` library, which would look like any other error.
      const connection = Connection.start({ ...this.#options, timeout: 0 });
      on.addEventListener('abort', () => connection.destroy(), { once: true });
      try {
        await connection.ready();
      } finally {
        connection.destroy();
      }
    });
  }

  /**
   * Sends nothing but the end of the stream. The postmaster starts a process, which then closes the connection. This
   * needs no connection slot and no lock, and PostgreSQL logs no error.
   */
  async isFrozen(limit: Milliseconds, signal: AbortSignal): Promise<boolean> {
    const { socketDir: host, port } = this.#options;
    const outcome = await this.#attempt(limit, signal, async (on) => {
      const socket = connect(host.startsWith('/') ? { path: `${host}/.s.PGSQL.${port}` } : { host, port });
      try {
        await once(socket.end().resume(), 'close', { signal: on });
      } finally {
        socket.destroy();
      }
    });
    return outcome === 'hangs';
  }

  async #attempt(
    limit: Milliseconds,
    signal: AbortSignal,
    work: (signal: AbortSignal) => Promise<void>,
  ): Promise<LoginOutcome> {
    try {
      await runUnlessHung(placeOf(this.#options), limit, signal, async (on) => {
        while ((await isQueueFull(work(on))) && (await sleep(QUEUE_RETRY_INTERVAL, on)) === 'elapsed');
      });
      return 'accepted';
    } catch (error) {
      if (signal.aborted) throw error;
      if (hasCode(error, 'timed-out')) return 'hangs';
      return error instanceof DatabaseError && error.code !== CANNOT_CONNECT_NOW ? 'refused' : 'down';
    }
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

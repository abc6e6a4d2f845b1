import type { Limit } from '../../../domain/time.js';
import { Connection, placeOf, postgresError, type PostgresOptions } from './connection.js';

/**
 * One login for the consecutive steps of a round. Each step has its own time limit, and logs in again if the one before
 * it has failed.
 */
export class RoundLogin {
  readonly #options: PostgresOptions;
  #connection: Connection | undefined;

  constructor(options: PostgresOptions) {
    this.#options = options;
  }

  /** @throws PgcmError that names the server */
  async step<T>(
    signal: AbortSignal,
    work: (connection: Connection, signal: AbortSignal) => Promise<T>,
    limit: Limit = this.#options.timeout,
  ): Promise<T> {
    if (this.#connection?.ended !== false) this.#connection = Connection.start(this.#options);
    const connection = this.#connection;
    try {
      return await connection.within(limit, signal, (on) =>
        connection.ready().then(() => work(connection, on)),
      );
    } catch (error) {
      // The next step could mistake a late answer for its own.
      connection.destroy();
      throw postgresError(placeOf(this.#options), error);
    }
  }

  close(): void {
    if (this.#connection?.ended === false) this.#connection.destroy();
  }
}

const kept = new WeakMap<PostgresOptions, RoundLogin>();

/**
 * Runs a round in the session that the last round with these options has left open. So the primary's rounds take one
 * connection slot together, and add no logins to its log. A round never waits for another one: it then logs in itself.
 * @param round must close the login if it has changed the settings of the session
 */
export async function withKeptLogin<T>(
  options: PostgresOptions,
  round: (login: RoundLogin) => Promise<T>,
): Promise<T> {
  const login = kept.get(options) ?? new RoundLogin(options);
  kept.delete(options);
  try {
    return await round(login);
  } finally {
    if (kept.has(options)) login.close();
    else kept.set(options, login);
  }
}

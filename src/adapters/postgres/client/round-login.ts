import { Connection, type PostgresOptions } from './connection.js';

/**
 * One login for the consecutive steps of a round. Each step has its own time limit, and logs in again if the one before
 * it has failed. Between two rounds, it occupies no connection slot.
 */
export class RoundLogin {
  readonly #options: PostgresOptions;
  #connection: Connection | undefined;

  constructor(options: PostgresOptions) {
    this.#options = options;
  }

  /** @throws PgcmError that names the server */
  step<T>(signal: AbortSignal, work: (connection: Connection) => Promise<T>): Promise<T> {
    if (this.#connection?.ended !== false) this.#connection = Connection.start(this.#options);
    const connection = this.#connection;
    return connection.withTimeout(signal, () => connection.ready().then(() => work(connection)));
  }

  close(): void {
    if (this.#connection?.ended === false) this.#connection.destroy();
  }
}

import { randomBytes } from 'node:crypto';
import { Readable } from 'node:stream';
import { Query } from 'pg';
import { PgcmError } from '../../../domain/errors.js';
import { abortError } from '../../../util/time/deadline.js';
import { postgresError, sqlState, type PostgresOptions } from '../client/connection.js';
import { newClient, type NewClient } from '../client/login.js';

/** Both servers print and read values alike. With `replica`, ordinary triggers and event triggers do not fire. */
const SETTINGS = `BEGIN; SET default_transaction_read_only = off; SET session_replication_role = replica;
  SET synchronous_commit = on; SET check_function_bodies = off; SET xmloption = content; SET TimeZone = UTC;
  SET lc_monetary = 'C'; SET default_tablespace = ''; SET default_table_access_method = heap; COMMIT`;

export const BATCH_BYTES = 4 * 1_024 ** 2;

/** The type definitions of the `pg` library lack these methods. */
interface CopyConnection {
  sendCopyFromChunk(chunk: Buffer): void;
  endCopyFrom(): void;
}

/** A superuser's session that moves tables. Its statements have no time limit: the signal ends them. */
export class TransferSession {
  /** A schema for the helpers of a transaction. It is dropped before the commit. */
  readonly helpers = `pgcm_restore_${randomBytes(6).toString('hex')}`;
  readonly #pg: NewClient;
  readonly #title: string;
  readonly #signal: AbortSignal;
  #state: 'idle' | 'open' | 'committing' = 'idle';

  private constructor(login: PostgresOptions, title: string, signal: AbortSignal) {
    [this.#title, this.#signal] = [title, signal];
    this.#pg = newClient({ ...login, host: login.socketDir });
    // The next statement fails too, and reports it.
    this.#pg.client.on('error', () => undefined);
    signal.addEventListener('abort', this.#onAbort);
  }

  /** @param title names the server in errors */
  static async open(login: PostgresOptions, title: string, signal: AbortSignal): Promise<TransferSession> {
    const session = new TransferSession(login, title, signal);
    try {
      await session.#guarded(() => session.#pg.connect());
      await session.run(SETTINGS);
      return session;
    } catch (error) {
      session[Symbol.dispose]();
      throw error;
    }
  }

  /** A commit goes on, so that the command can say whether it has happened. */
  readonly #onAbort = (): void => {
    if (this.#state !== 'committing') this.#pg.close();
  };

  [Symbol.dispose](): void {
    this.#signal.removeEventListener('abort', this.#onAbort);
    this.#pg.close();
  }

  get isInTransaction(): boolean {
    return this.#state !== 'idle';
  }

  async run(statements: string): Promise<void> {
    await this.#guarded(() => this.#pg.client.query(statements));
  }

  async rows<R>(query: string, ...values: readonly unknown[]): Promise<readonly R[]> {
    return (await this.#guarded(() => this.#pg.client.query(query, [...values]))).rows as R[];
  }

  /** The first column of each row. */
  async list<V = string>(query: string, ...values: readonly unknown[]): Promise<readonly V[]> {
    return (await this.rows<Record<string, V>>(query, ...values)).map((row) => Object.values(row)[0] as V);
  }

  /** Runs `work` in a transaction, or as a part of the open one. @throws PgcmError `in-doubt` if the commit gets no answer */
  async atomically<T>(work: () => Promise<T>): Promise<T> {
    if (this.isInTransaction) return work();
    await this.run('BEGIN');
    this.#state = 'open';
    try {
      const result = await work();
      await this.run(`SET LOCAL client_min_messages = error; DROP SCHEMA IF EXISTS ${this.helpers} CASCADE`);
      this.#state = 'committing';
      await this.#pg.client.query('COMMIT').catch((cause: unknown) => {
        if (!/^(08|57|$)/.test(sqlState(cause) ?? '')) throw postgresError(this.#title, cause);
        const text = `${this.#title} has not confirmed a commit, so look on the primary whether the copy is there`;
        throw new PgcmError('in-doubt', text, { cause });
      });
      return result;
    } catch (error) {
      // If this fails, the connection is gone, and so is the transaction.
      await this.run('ROLLBACK').catch(() => undefined);
      throw error;
    } finally {
      this.#state = 'idle';
    }
  }

  /** Runs COPY TO STDOUT. Each batch has whole rows. Whoever stops early must close the session. */
  copyOut(statement: string): AsyncIterable<Buffer> {
    const { client, socket } = this.#pg;
    const batches = new Readable({ objectMode: true, highWaterMark: 2, read: () => void socket.resume() });
    let [batch, used] = [Buffer.allocUnsafe(BATCH_BYTES), 0];
    const handleCopyData = ({ chunk }: { readonly chunk: Buffer }): void => {
      if (used + chunk.length > batch.length) {
        if (used > 0 && !batches.push(batch.subarray(0, used))) socket.pause();
        [batch, used] = [Buffer.allocUnsafe(Math.max(BATCH_BYTES, chunk.length)), 0];
      }
      used += chunk.copy(batch, used);
    };
    // An error can come before the caller begins to read.
    batches.on('error', () => undefined);
    this.#guarded(() => submit(client, statement, { handleCopyData })).then(
      () => {
        if (used > 0) batches.push(batch.subarray(0, used));
        batches.push(null);
        socket.resume();
      },
      (error: unknown) => batches.destroy(error as Error),
    );
    return batches;
  }

  /** Runs COPY FROM STDIN with these rows. */
  copyIn(statement: string, batch: Buffer): Promise<void> {
    const handleCopyInResponse = (connection: CopyConnection): void => {
      for (let at = 0; at < batch.length; at += BATCH_BYTES)
        connection.sendCopyFromChunk(batch.subarray(at, at + BATCH_BYTES));
      connection.endCopyFrom();
    };
    return this.#guarded(() => submit(this.#pg.client, statement, { handleCopyInResponse }));
  }

  async #guarded<T>(work: () => Promise<T>): Promise<T> {
    try {
      this.#signal.throwIfAborted();
      return await work();
    } catch (error) {
      if (!this.#signal.aborted) throw postgresError(this.#title, error);
      throw abortError(this.#signal, this.#title);
    }
  }
}

function submit(client: NewClient['client'], statement: string, handlers: object): Promise<void> {
  return new Promise((resolve, reject) => {
    const callback = (error?: Error | null): void => (error ? reject(error) : resolve());
    client.query(Object.assign(new Query(statement), handlers, { callback }));
  });
}

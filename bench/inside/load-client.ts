import { setTimeout as delay } from 'node:timers/promises';
import { Client, type ClientConfig } from 'pg';
import { machineClock } from '../common/clock.js';
import type { Failure, LoadConfig, LoadRecord, Target } from '../load/records.js';
import { firstWritable } from './multi-host.js';
import { ssl } from './tls.js';

/** The size of each client's range of row ids. Separate ranges keep the ids unique. */
const idsPerClient = 10_000_000;
/**
 * The pause after a failed attempt to connect. A refused connection fails immediately, so without this pause the client
 * would reconnect in a busy loop.
 */
const reconnectPauseMs = 50;
/**
 * Settings for a client that has a list of hosts. The client skips a dead host after 2 s, as libpq does with
 * connect_timeout=2 and keepalives.
 */
const choosing: ClientConfig = {
  connectionTimeoutMillis: 2_000,
  keepAlive: true,
  keepAliveInitialDelayMillis: 1_000,
};

/**
 * One benchmark client. It runs one autocommit insert at a time, at a fixed rate, over a single connection. It never
 * retries a failed insert. Failed statements, lost connections and failed attempts to connect are recorded as failures.
 * After an ERROR from the server, the client keeps its connection. After any other failure, it connects again.
 */
export class LoadClient {
  #connection: Client | undefined;
  #inFlight = false;
  /** The connection error, if the connection was lost while a statement was running. */
  #lostMeanwhile: Error | undefined;
  /**
   * The last warning for the current statement. If a commit is cancelled while it waits for the synchronous standby,
   * PostgreSQL reports success with a warning. Such a commit can be lost, so it counts as a failure.
   */
  #warning: string | undefined;
  #sequence = 0;

  constructor(
    private readonly number: number,
    private readonly target: Target,
    private readonly config: LoadConfig,
    private readonly emit: (record: LoadRecord) => void,
  ) {}

  /** @throws if the client cannot connect */
  async connect(): Promise<void> {
    const { host, others } = this.target;
    this.#connection =
      others === undefined
        ? await this.#open(host)
        : await firstWritable([host, ...others], (one) => this.#open(one, choosing));
  }

  async #open(host: string, more: ClientConfig = {}): Promise<Client> {
    const { port } = this.target;
    const { statementTimeoutMs } = this.config;
    const connection = new Client({
      host,
      port,
      user: 'app',
      database: 'app',
      ssl,
      connectionTimeoutMillis: statementTimeoutMs,
      query_timeout: statementTimeoutMs,
      ...more,
    });
    connection.on('error', (error) => this.#lost(connection, error));
    connection.on('notice', ({ severity, message }) => {
      if (severity === 'WARNING') this.#warning = message ?? 'a warning';
    });
    connection.on('end', () => this.#lost(connection, new Error('the server closed the connection')));
    await connection.connect();
    return connection;
  }

  async run(stop: AbortSignal): Promise<void> {
    const interval = 1_000 / this.config.rate;
    // Stagger the clients, so that they do not all write at the same moment.
    const clients = this.config.targets.reduce((sum, { clients }) => sum + clients, 0);
    let next = machineClock() + (interval * this.number) / clients;
    while (await pause(next - machineClock(), stop)) {
      await this.#insert(stop);
      // After a slow statement, continue at the normal pace instead of catching up.
      next = Math.max(next + interval, machineClock());
    }
    const connection = this.#connection;
    this.#connection = undefined;
    await connection?.end();
  }

  async #insert(stop: AbortSignal): Promise<void> {
    const connection = this.#connection ?? (await this.#reconnect(stop));
    if (connection === undefined) return;
    const id = this.number * idsPerClient + ++this.#sequence;
    const sent = machineClock();
    this.#inFlight = true;
    this.#warning = undefined;
    try {
      await connection.query(...statement(this.config.table, id, this.number));
      const warning = this.#warning as string | undefined;
      if (warning !== undefined) this.#failed('statement', sent, new Error(warning), id);
      else this.emit({ kind: 'ack', client: this.number, id, sent, done: machineClock() });
      // The connection may have closed right after the server answered. Record this as a lost connection, not as a
      // failed insert.
      this.#reportLostConnection();
    } catch (error) {
      this.#failed('statement', sent, error, id);
      if (!survives(error)) this.#discard(connection);
    } finally {
      this.#inFlight = false;
      this.#lostMeanwhile = undefined;
    }
  }

  #reportLostConnection(): void {
    if (this.#lostMeanwhile !== undefined) this.#failed('idle', machineClock(), this.#lostMeanwhile);
  }

  async #reconnect(stop: AbortSignal): Promise<Client | undefined> {
    const sent = machineClock();
    try {
      await this.connect();
      return this.#connection;
    } catch (error) {
      this.#failed('connect', sent, error);
      await pause(reconnectPauseMs, stop);
      return undefined;
    }
  }

  #lost(connection: Client, error: Error): void {
    if (this.#connection !== connection) return;
    this.#connection = undefined;
    // A lost connection usually makes the running statement fail, too. That must count as one failure, not two. So if
    // a statement is running, leave the recording to #insert().
    if (this.#inFlight) this.#lostMeanwhile = error;
    else this.#failed('idle', machineClock(), error);
  }

  #discard(connection: Client): void {
    if (this.#connection === connection) this.#connection = undefined;
    // Do not wait for the connection to close, because a hung server never answers.
    void connection.end().catch(() => undefined);
  }

  #failed(during: Failure['during'], sent: number, error: unknown, id?: number): void {
    const message = error instanceof Error ? error.message : String(error);
    const done = machineClock();
    const which = id === undefined ? {} : { id };
    this.emit({ kind: 'failure', client: this.number, during, ...which, sent, done, message });
  }
}

/**
 * Half of the statements use the simple protocol, and half use the extended protocol. The prepared statements are
 * unnamed, because PgBouncer 1.18 does not support named prepared statements in transaction pooling.
 */
function statement(table: string, id: number, client: number): [string, unknown[]?] {
  const insert = `insert into ${table} (id, client) values`;
  return id % 2 === 0 ? [`${insert} (${id}, ${client})`] : [`${insert} ($1, $2)`, [id, client]];
}

/**
 * Whether the connection still works after this error. A connection survives an ERROR from the server. It does not
 * survive a FATAL, a timeout or a socket error.
 */
function survives(error: unknown): boolean {
  return (error as { severity?: string }).severity === 'ERROR';
}

/** @returns false if the client has been told to stop */
async function pause(ms: number, stop: AbortSignal): Promise<boolean> {
  if (ms > 0) await delay(ms, undefined, { signal: stop }).catch(() => undefined);
  return !stop.aborted;
}

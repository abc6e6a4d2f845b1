import { setTimeout as delay } from 'node:timers/promises';
import { Client } from 'pg';
import { machineClock } from '../../../bench/common/clock.js';
import type { WriterRecord, WritersConfig, WriterTarget } from '../records.js';
import { SessionState, WrongState, type InsertedRow } from './session-state.js';

/** The row ids of client N start at N times this number, so that they are unique. */
const idsPerClient = 10_000_000;
const connectTimeoutMs = 1_000;
const pauseMs = 100;

/**
 * A database client of the torture test. It runs one autocommit INSERT at a time, and never reuses a row id. After an
 * error, it opens a new connection. If it is given several hosts, it looks for the host that accepts writes, like libpq
 * with target_session_attrs=read-write.
 */
export class Writer {
  #connection: Client | undefined;
  readonly #states = new WeakMap<Client, SessionState>();
  #first = 0;
  #sequence = 0;
  #warning: string | undefined;

  constructor(
    private readonly number: number,
    private readonly target: WriterTarget,
    private readonly config: WritersConfig,
    private readonly emit: (record: WriterRecord) => void,
  ) {}

  async run(stop: AbortSignal): Promise<void> {
    const interval = 1_000 / this.config.rate;
    let next = machineClock() + interval * Math.random();
    while (await pause(next - machineClock(), stop)) {
      const done = await this.#insert();
      next = Math.max(next + interval, machineClock() + (done ? 0 : pauseMs));
    }
    this.#giveUp();
  }

  async #insert(): Promise<boolean> {
    const id = this.number * idsPerClient + ++this.#sequence;
    const { number: client } = this;
    this.#warning = undefined;
    try {
      const connection = (this.#connection ??= await this.#connect());
      const sent = machineClock();
      const row = await this.#send(connection, id);
      const done = machineClock();
      const warning = this.#warning as string | undefined;
      if (warning !== undefined || row === undefined) {
        this.emit({ kind: 'warned', client, id, done, message: warning ?? 'the insert returned no row' });
        return false;
      }
      const { server } = row;
      const timeline = Number.parseInt(row.timeline, 16);
      this.emit({ kind: 'acknowledged', client, id, sent, done, server, timeline });
      return true;
    } catch (error) {
      const message = error instanceof Error ? error.message : String(error);
      this.emit({
        kind: error instanceof WrongState ? 'wrong' : 'refused',
        client,
        done: machineClock(),
        message,
      });
      this.#giveUp();
      return false;
    }
  }

  async #send(connection: Client, id: number): Promise<InsertedRow | undefined> {
    const {
      number: client,
      config: { table },
    } = this;
    if (this.target.keepsState !== true)
      return (await connection.query<InsertedRow>(...statement(table, id, client))).rows[0];
    const onMove = (): void => this.emit({ kind: 'carried', client, done: machineClock() });
    const state = this.#states.getOrInsertComputed(
      connection,
      () => new SessionState(connection, table, onMove),
    );
    return state.insert(id, client);
  }

  async #connect(): Promise<Client> {
    const { hosts } = this.target;
    let last: unknown = new Error('no host accepts writes');
    for (let tried = 0; tried < hosts.length; tried++) {
      const host = hosts[(this.#first + tried) % hosts.length];
      if (host === undefined) continue;
      const connection = this.#client(host);
      try {
        await connection.connect();
        if (hosts.length === 1 || (await takesWrites(connection))) {
          this.#first = (this.#first + tried) % hosts.length;
          return connection;
        }
        farewell(connection);
      } catch (error) {
        last = error;
        farewell(connection);
      }
    }
    throw last;
  }

  #client(place: { readonly host: string; readonly port: number }): Client {
    const connection = new Client({
      ...place,
      user: 'app',
      database: 'app',
      // If there is only one host, that host is a PgBouncer. PgBouncer may keep new connections waiting during a
      // failover, so the client needs a longer connection timeout.
      connectionTimeoutMillis: this.target.hosts.length > 1 ? connectTimeoutMs : this.target.timeoutMs,
      query_timeout: this.target.timeoutMs,
    });
    connection.on('error', () => {
      if (this.#connection === connection) this.#connection = undefined;
    });
    connection.on(
      'notice',
      ({ message }) => (this.#warning = message ?? 'PostgreSQL sent a warning without a text'),
    );
    return connection;
  }

  #giveUp(): void {
    if (this.#connection !== undefined) farewell(this.#connection);
    this.#connection = undefined;
  }
}

/** Closes the connection without waiting for the server, because a hanging server never answers. */
function farewell(connection: Client): void {
  void connection.end().catch(() => undefined);
}

async function takesWrites(connection: Client): Promise<boolean> {
  const { rows } = await connection.query<{ standby: boolean }>('select pg_is_in_recovery() as standby');
  return rows[0]?.standby === false;
}

/** Builds the INSERT. It uses the simple query protocol if `id` is even, and the extended protocol if `id` is odd. */
function statement(table: string, id: number, client: number): [string, unknown[]?] {
  const insert = `insert into ${table} (id, client) values`;
  const returning = 'returning server, timeline';
  return id % 2 === 0
    ? [`${insert} (${id}, ${client}) ${returning}`]
    : [`${insert} ($1, $2) ${returning}`, [id, client]];
}

/** @returns false if the client must stop */
async function pause(ms: number, stop: AbortSignal): Promise<boolean> {
  if (ms > 0) await delay(ms, undefined, { signal: stop }).catch(() => undefined);
  return !stop.aborted;
}

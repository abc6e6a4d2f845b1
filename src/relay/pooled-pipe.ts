import type { Socket } from 'node:net';
import { LOGIN_TIMEOUT } from './carrier.js';
import { settingsIn } from './login/placeholders.js';
import { unreachable } from './login/refusal.js';
import type { RelayOrders, RelaySessionSummary } from './orders.js';
import { Backend, type BackendOwner } from './wire/backend.js';
import { connectTo, sendCancel, startupFor, type RelayTarget } from './wire/connect.js';
import { frame } from './wire/frames.js';
import { FirstLogin } from './wire/login.js';

/** The same on every connection, so PgBouncer sends a SET only for a client that has a value of its own. */
const UNSET = 'unset:pooled000000';

const QUERY = 0x51;

const unset = (names: Iterable<string>): Buffer =>
  Buffer.concat(Array.from(names, (name) => frame('S', name, UNSET)));

/**
 * A connection of a transaction pool, in a PgBouncer that also has sessions. That one accepts the settings of a
 * connection string for all its databases, but applies only those that the server has reported. So this reports them,
 * and otherwise passes bytes on. PgBouncer itself pauses and replaces these connections.
 */
export class PooledPipe implements BackendOwner {
  readonly #id: number;
  readonly #client: Socket;
  readonly #login: FirstLogin;
  readonly #orders: RelayOrders;
  readonly #reset: Buffer;
  /** What PgBouncer has set since the last reset. It must learn that these no longer hold. */
  readonly #set = new Set<string>();
  #backend: Backend | undefined;

  constructor(id: number, client: Socket, startup: Buffer, orders: RelayOrders) {
    this.#id = id;
    this.#client = client;
    this.#login = new FirstLogin(startup);
    this.#orders = orders;
    this.#reset = frame('Q', orders.reset ?? '');
    const server = orders.servers[id % orders.servers.length];
    if (server === undefined) client.destroy();
    else this.#connect(server).catch((error: unknown) => client.end(unreachable(server, error).response));
  }

  get key(): string | undefined {
    return this.#backend?.key.toString('latin1');
  }

  get summary(): RelaySessionSummary {
    const backend = this.#backend;
    return {
      id: this.#id,
      user: this.#login.user,
      database: this.#login.database,
      application: backend?.parameters.get('application_name') ?? '',
      server: backend?.server,
      pid: backend?.pid,
      port: backend?.socket.localPort,
      activity: 'idle',
      moves: 0,
      obstacle: undefined,
    };
  }

  async cancel(): Promise<void> {
    const backend = this.#backend;
    if (backend !== undefined)
      await sendCancel(backend, this.#orders.tls, AbortSignal.timeout(LOGIN_TIMEOUT)).catch(() => undefined);
  }

  close(): void {
    this.#client.destroy();
  }

  see(): void {
    // No answer matters here.
  }

  pass(bytes: Buffer): void {
    if (!this.#client.write(bytes)) this.#backend?.socket.pause();
  }

  ended(): void {
    this.#client.destroySoon();
  }

  async #connect(server: RelayTarget): Promise<void> {
    const { tls, keepAlive, tracked = [] } = this.#orders;
    const client = this.#client;
    const socket = await connectTo(server, tls, AbortSignal.timeout(LOGIN_TIMEOUT));
    if (client.destroyed) return void socket.destroy();
    const backend = (this.#backend = new Backend(socket, server));
    backend.owner = this;
    socket.setKeepAlive({ enable: true, ...keepAlive }).on('drain', () => client.resume());
    client.on('drain', () => socket.resume()).on('close', () => backend.close());
    client.on('data', (chunk: Buffer) => {
      if (!socket.write(this.#follow(chunk))) client.pause();
    });
    // PostgreSQL's own report follows, and wins. For the order of the names, see `Placeholders.report`.
    client.write(unset(tracked.toSorted((one, other) => other.length - one.length)));
    socket.write(startupFor(server, this.#login.startupWith([])));
  }

  /**
   * Reports what PgBouncer's SET and its reset do. It sends both to an idle server, so each is a chunk of its own.
   * @returns what PostgreSQL gets
   */
  #follow(chunk: Buffer): Buffer {
    if (this.#set.size > 0 && chunk.equals(this.#reset)) {
      this.#client.write(unset(this.#set));
      this.#set.clear();
    }
    if (
      chunk[0] !== QUERY ||
      chunk.toString('latin1', 5, 9) !== 'SET ' ||
      this.#backend?.isBetweenMessages !== true
    )
      return chunk;
    const sql = chunk.toString('latin1', 5, chunk.length - 1);
    const settings = chunk.readInt32BE(1) === chunk.length - 1 ? settingsIn(sql) : undefined;
    if (settings === undefined) return chunk;
    for (const [name, value = UNSET] of settings) {
      if (this.#orders.tracked?.includes(name) !== true || this.#backend.parameters.has(name)) continue;
      this.#set.add(name);
      this.#client.write(frame('S', name, value));
    }
    // Without a reset, PgBouncer takes an earlier client's value back like this.
    return frame('Q', sql.replaceAll(new RegExp(`SET ([^\\s=]+)='?${UNSET}'?;`, 'g'), 'RESET $1;'));
  }
}

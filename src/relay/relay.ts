import { once } from 'node:events';
import { createServer, type ListenOptions, type Socket } from 'node:net';
import { setImmediate, setTimeout as delay } from 'node:timers/promises';
import { groupsOf } from '../domain/groups.js';
import { asText, type LaneQueue } from '../domain/relay/lanes.js';
import type { Milliseconds } from '../domain/time.js';
import { monotonic } from '../util/time/clock.js';
import { LOGIN_TIMEOUT } from './carrier.js';
import { LoginDesk } from './login/desk.js';
import type { CarryObstacle } from './obstacle.js';
import type { RelaySessionSummary, RelayOrders } from './orders.js';
import { PooledPipe } from './pooled-pipe.js';
import { RelaySession, type SessionHome } from './session.js';
import { StoredCodeCache } from './state/code-cache.js';
import { isSameTarget } from './wire/connect.js';
import { CANCEL_REQUEST, GSS_REQUEST, SSL_REQUEST } from './wire/frames.js';
import { FirstLogin } from './wire/login.js';

/** PostgreSQL's own limit, and as much for the placeholders that PgBouncer adds for a replication client. */
const LONGEST_STARTUP = 20_000;
const BACKGROUND_JOBS = 2;
/** Each takes about 65 kB. The other sessions log in when they move. */
const MOST_EARLY_LOGINS = 400;
const HEAD_START: Milliseconds = 1_000;
const REMEMBERED_CLOSINGS = 1_000;

const NO_ORDERS: RelayOrders = {
  servers: [],
  needsPrimary: true,
  drainFor: 0,
  patience: 0,
  tls: { mode: 'verify-full' },
  secrets: new Map(),
};

export interface RelayReport {
  readonly sessions: readonly RelaySessionSummary[];
  readonly pooled: readonly RelaySessionSummary[];
  readonly isFull: boolean;
  /** This and `closed` count from the start of the last pause. */
  readonly carried: number;
  readonly closed: readonly RelaySessionSummary[];
}

/** Stands between the PgBouncer of a session endpoint and PostgreSQL, and carries sessions to another server. */
export class SessionRelay {
  orders = NO_ORDERS;
  isPaused = false;
  readonly codes = new StoredCodeCache();
  readonly logins = new LoginDesk();
  readonly #servers = [false, true].map((isPooled) =>
    createServer((client) => this.#greet(client, ++this.#lastId, isPooled)),
  );
  readonly #pipes = new Set<PooledPipe>();
  readonly #sessions = new Set<RelaySession>();
  readonly #closed: RelaySessionSummary[] = [];
  readonly #jobs: (() => Promise<unknown>)[] = [];
  readonly #watchers = new Set<() => void>();
  #running = 0;
  #carried = 0;
  #connections = 0;
  #lastId = 0;
  #pauseTimer: NodeJS.Timeout | undefined;
  #drainTimer: NodeJS.Timeout | undefined;
  #drainEnd: Milliseconds = 0;

  get isUnused(): boolean {
    return this.#connections === 0;
  }

  /** @param sockets one for sessions, and perhaps one for transaction pools */
  async listen(...sockets: readonly (string | ListenOptions | { readonly fd: number })[]): Promise<void> {
    for (const [at, server] of this.#servers.slice(0, sockets.length).entries()) {
      await once(server.listen(sockets[at], 4_096), 'listening');
      // For example, no file is left for a new connection. The others must go on.
      server.on('error', () => undefined);
    }
  }

  /** Closes all sessions. */
  stop(): void {
    clearTimeout(this.#pauseTimer);
    clearTimeout(this.#drainTimer);
    for (const one of [...this.#servers, ...this.#sessions, ...this.#pipes]) one.close();
  }

  obey(orders: RelayOrders): void {
    const { next, servers } = this.orders;
    if (!this.isPaused && orders.pauseFor !== undefined) this.#carried = this.#closed.length = 0;
    this.orders = orders;
    this.logins.follow(orders);
    this.isPaused = orders.pauseFor !== undefined;
    clearTimeout(this.#pauseTimer);
    if (this.isPaused)
      this.#pauseTimer = setTimeout(() => this.obey({ ...orders, pauseFor: undefined }), orders.pauseFor);
    const dropsServer = servers.some((old) => !orders.servers.some((one) => isSameTarget(one, old)));
    this.#drainEnd = Math.min(dropsServer ? Infinity : this.#drainEnd, monotonic() + orders.drainFor);
    clearTimeout(this.#drainTimer);
    const evict = (): void => this.#sessions.forEach((session) => session.evict());
    if (this.#drainEnd <= monotonic()) evict();
    else this.#drainTimer = setTimeout(evict, this.#drainEnd - monotonic());
    for (const session of this.#sessions) session.follow();
    if (orders.next === undefined || (next !== undefined && isSameTarget(next, orders.next))) return;
    this.survey();
    for (const session of this.#sessions.values().take(MOST_EARLY_LOGINS))
      this.later(() => session.logInEarly());
  }

  /** Reads each session, so that the report can tell which ones a move would close. */
  survey(): void {
    this.codes.clear();
    for (const session of this.#sessions) this.later(() => session.survey());
  }

  /** Waits until the orders and surveys so far are carried out. @returns false if the signal came first */
  settled(signal: AbortSignal): Promise<boolean> {
    return this.#untilNo(({ isUnsettled }) => isUnsettled, signal);
  }

  /** Like `settled`, but `limit` counts only for the clients' transactions. The relay's own work goes on. */
  async rested(limit: Milliseconds, signal: AbortSignal): Promise<boolean> {
    const late = new AbortController();
    const timer = setTimeout(() => late.abort(), limit);
    await this.settled(AbortSignal.any([signal, late.signal]));
    clearTimeout(timer);
    await this.#untilNo(({ work }) => work !== undefined, signal);
    return this.settled(AbortSignal.abort());
  }

  async #untilNo(isAwaited: (session: RelaySession) => boolean, signal: AbortSignal): Promise<boolean> {
    const { promise, resolve } = Promise.withResolvers<boolean>();
    const check = (): void => {
      // A pause does not wait for early logins.
      const isBusy = !this.isPaused && this.#running > 0;
      if (!isBusy && !this.#sessions.values().some(isAwaited)) resolve(true);
      else if (signal.aborted) resolve(false);
    };
    this.#watchers.add(check);
    signal.addEventListener('abort', check);
    check();
    return promise.finally(() => {
      this.#watchers.delete(check);
      signal.removeEventListener('abort', check);
    });
  }

  report(): RelayReport {
    const sessions = [...this.#sessions]
      .map(({ summary }) => summary)
      .sort((one, other) => one.id - other.id);
    return {
      sessions,
      pooled: [...this.#pipes].map(({ summary }) => summary),
      isFull: this.logins.admitted.size >= (this.orders.mostSessions ?? Infinity),
      carried: this.#carried,
      closed: [...this.#closed],
    };
  }

  queues(): readonly LaneQueue[] {
    const waiting = [...this.#sessions].flatMap(({ waitingSince: since, summary }) =>
      since === undefined ? [] : { since, user: summary.user, database: summary.database },
    );
    return groupsOf(waiting, ({ user, database }) => [user, database]).map((all) => ({
      user: all[0].user,
      database: all[0].database,
      clients: all.length,
      longestWait: monotonic() - Math.min(...all.map(({ since }) => since)),
    }));
  }

  later(work: () => Promise<unknown>): void {
    this.#jobs.push(work);
    if (this.#running < BACKGROUND_JOBS) void this.#runJobs();
  }

  changed(): void {
    for (const check of this.#watchers) check();
  }

  closed(session: RelaySession, obstacle: CarryObstacle | undefined): void {
    this.#sessions.delete(session);
    if (obstacle !== undefined) {
      this.#closed.push({
        ...session.summary,
        obstacle: { reason: obstacle.reason, detail: obstacle.detail },
      });
      if (this.#closed.length > REMEMBERED_CLOSINGS) this.#closed.shift();
    }
    this.changed();
  }

  async #runJobs(): Promise<void> {
    this.#running += 1;
    // Sessions whose clients wait go first.
    await setImmediate();
    const urgent = Promise.all([...this.#sessions].flatMap(({ work }) => work ?? []));
    await Promise.race([urgent, delay(HEAD_START, undefined, { ref: false })]);
    for (let job; (job = this.#jobs.shift()) !== undefined;) await job();
    this.#running -= 1;
    this.changed();
  }

  #ordersFor(database: string): RelayOrders {
    const servers = this.orders.detours?.find(({ name }) => name === asText(database))?.servers;
    if (servers === undefined) return this.orders;
    return { ...this.orders, servers, next: undefined, needsPrimary: false, drainFor: Infinity };
  }

  /** A session has the orders for its database. It looks at them in each step, so they are worked out once for each change. */
  #homeFor(database: string): SessionHome {
    let known: readonly [all: RelayOrders, own: RelayOrders] | undefined;
    const orders = (): RelayOrders =>
      (known = known?.[0] === this.orders ? known : [this.orders, this.#ordersFor(database)])[1];
    const isPaused = (): boolean => this.isPaused;
    return {
      get orders() {
        return orders();
      },
      get isPaused() {
        return isPaused();
      },
      codes: this.codes,
      logins: this.logins,
      later: (work) => this.later(work),
      changed: () => this.changed(),
      carried: () => (this.#carried += 1),
      closed: (session, obstacle) => this.closed(session, obstacle),
    };
  }

  /** Reads the first message, which has no type. */
  #greet(client: Socket, id: number, isPooled: boolean): void {
    this.#connections += 1;
    client.once('close', () => (this.#connections -= 1));
    let bytes = Buffer.alloc(0);
    const timer = setTimeout(() => client.destroy(), LOGIN_TIMEOUT).unref();
    const onData = (chunk: Buffer): void => {
      bytes = Buffer.concat([bytes, chunk]);
      if (bytes.length < 8) return;
      const [length, code] = [bytes.readInt32BE(0), bytes.readInt32BE(4)];
      // A client must wait for the answer to this message.
      if (length < 8 || length > LONGEST_STARTUP || bytes.length > length) return void client.destroy();
      if (bytes.length < length) return;
      if (code === SSL_REQUEST || code === GSS_REQUEST) {
        bytes = Buffer.alloc(0);
        return void client.write('N');
      }
      clearTimeout(timer);
      client.off('data', onData);
      if (code === CANCEL_REQUEST) return void this.#cancel(bytes.toString('latin1', 8), client);
      const { database } = new FirstLogin(bytes);
      if (isPooled) {
        const pipe = new PooledPipe(id, client, bytes, this.#ordersFor(database));
        this.#pipes.add(pipe);
        return void client.once('close', () => this.#pipes.delete(pipe));
      }
      const session = new RelaySession(id, client, bytes, this.#homeFor(database));
      this.#sessions.add(session);
      session.follow();
    };
    client.on('error', () => undefined).on('data', onData);
  }

  async #cancel(key: string, client: Socket): Promise<void> {
    await [...this.#sessions, ...this.#pipes].find((one) => one.key === key)?.cancel();
    client.destroy();
  }
}

import { isIP } from 'node:net';
import { describeError } from '../../../domain/errors.js';
import { events } from '../../../domain/events.js';
import type { Log } from '../../../domain/log.js';
import type { PauseScope } from '../../../domain/routing/bouncer.js';
import type { Limit, Milliseconds } from '../../../domain/time.js';
import { PacketGate, type TcpPeer } from '../../../util/net/packet-gate.js';
import { LogOnce } from '../../../util/tasks/log-once.js';
import { monotonic } from '../../../util/time/clock.js';
import { runWithDeadline } from '../../../util/time/deadline.js';
import { until } from '../../../util/time/until.js';
import {
  socketPath,
  type ConsoleClient,
  type ConsoleOptions,
  type ConsoleRow,
} from '../console-connection.js';
import { multipliedBy } from '../../../util/time/limits.js';
import { readConnectionLimits, type LimitCheck } from './connection-limits.js';
import { isLogin } from './login-wait.js';
import { isReady, poolOf, type PoolWaker } from './pool-waker.js';

/** Just before TCP's fourth repetition of a packet. */
const LONGEST_DELAY: Milliseconds = 2_800;
const CHECK_INTERVAL: Milliseconds = 20;

/** PgBouncer looks at min_pool_size three times a second. A pool that has begun no login by now cannot. */
const WAKES_WITHIN: Milliseconds = 800;

/** A pool that has waiting clients but no login at so many checks is being refused by PostgreSQL. */
const CHECKS_UNTIL_REFUSED = 12;

/** Longer than a switchover waits between two attempts to pause. */
const NEXT_ATTEMPT_WITHIN: Milliseconds = 60_000;

const hasWaiting = (pool: ConsoleRow): boolean => Number(pool['cl_waiting']) > 0;
const isLoggingIn = (pool: ConsoleRow): boolean => Number(pool['sv_login']) > 0;

const destinationsOf = (databases: readonly ConsoleRow[]): ReadonlyMap<unknown, string> =>
  new Map(databases.map(({ name, host, port }) => [name, JSON.stringify([host, port])]));

interface DelayedClient extends TcpPeer {
  /** The `ptr` of the server that it had at the end of the pause. */
  readonly link: unknown;
}

/** For the `ptr` of each server that has a client, the port at PgBouncer's end of its TCP connection. */
const portsInUse = (servers: readonly ConsoleRow[]): ReadonlyMap<unknown, number> =>
  new Map(
    servers
      .filter(({ state, addr }) => state === 'active' && isIP(String(addr)) !== 0)
      .map(({ ptr, local_port: port }) => [ptr, Number(port)]),
  );

/** The pools that have yet to log in, each with the clients that PgBouncer could refuse until then. */
type PendingPools = Map<string, DelayedClient[]>;

interface ServedPools {
  readonly pools: ReadonlySet<string>;
  readonly at: Milliseconds;
}

/** The pools whose clients had waited in vain before the pause, for longer than the rule lasts. */
function stuckPools(clients: readonly ConsoleRow[], before: ServedPools | undefined): ReadonlySet<string> {
  if (before === undefined) return new Set();
  const seconds = (monotonic() - before.at + LONGEST_DELAY) / 1_000;
  const overdue = clients.filter(({ state, wait }) => state === 'waiting' && Number(wait) > seconds);
  return new Set(overdue.map(poolOf).filter((pool) => !before.pools.has(pool)));
}

/** Removes the clients that PgBouncer would serve now from `pools`, and returns them. */
function takeServed(pools: PendingPools, servers: readonly ConsoleRow[]): readonly TcpPeer[] {
  const ready = new Set(servers.filter(isReady).map(poolOf));
  // A RELOAD can outdate the server of an open transaction. A full pool then logs in only after its COMMIT.
  const inUse = new Set(servers.filter(({ state }) => state === 'active').map(({ ptr }) => ptr));
  return [...pools].flatMap(([pool, clients]) => {
    if (ready.has(pool)) {
      pools.delete(pool);
      return clients;
    }
    pools.set(
      pool,
      clients.filter(({ link }) => !inUse.has(link)),
    );
    return clients.filter(({ link }) => inUse.has(link));
  });
}

/**
 * Keeps new statements away from PgBouncer between the RESUME and the first login of their pool. In that time, PgBouncer
 * refuses them if the pool's previous login was interrupted or has failed. No command shows or clears that state. See
 * "Failed logins during a pause" in docs/developers/architecture.md. Such a pool can still refuse a statement if:
 * - its login outlasts LONGEST_DELAY, or its proxy is away, or in another network namespace;
 * - it is idle, and the pause was a failover, or `PoolWaker` gives up or leaves it out;
 * - the pause was given up, and the client is new, or has committed at that very moment.
 */
export class LoginGate {
  readonly #console: ConsoleClient;
  readonly #waker: PoolWaker;
  readonly #name: string;
  readonly #gate: PacketGate;
  readonly #closeTimeout: Limit;
  readonly #log: Log | undefined;
  readonly #problems = new LogOnce();
  #hasIdlePools = false;
  #servedBefore: ServedPools | undefined;
  /** These count as refused as soon as no login runs. See `stuckPools`. */
  #stuck: ReadonlySet<string> = new Set();
  /** Where the databases led when the pause began. */
  #ledTo: ReadonlyMap<unknown, string> | undefined;
  /** With a new host, PgBouncer itself makes new clients wait for a login. Otherwise transactions may be open. */
  #hasMoved = false;
  #isPaused = false;
  #isKnownToWork = false;
  #closing: Promise<unknown> = Promise.resolve();
  #watching = new AbortController();
  #opening: Promise<void> = Promise.resolve();

  constructor(console: ConsoleClient, waker: PoolWaker, options: ConsoleOptions) {
    this.#waker = waker;
    this.#console = console;
    this.#name = socketPath(options);
    this.#gate = new PacketGate(options.port, this.#name);
    // The other half is left for the RESUME.
    this.#closeTimeout = multipliedBy(options.timeout, 0.5);
    this.#log = options.log;
  }

  /** Resolves when the gate is open again after `around`. */
  get opening(): Promise<void> {
    return this.#opening;
  }

  /** Why the gate cannot be closed. Runs nft only on the first call, and after a failure. */
  async error(signal: AbortSignal): Promise<string | undefined> {
    if (this.#isKnownToWork) return undefined;
    try {
      await this.#gate.check(signal);
      this.#isKnownToWork = true;
      return undefined;
    } catch (error) {
      return signal.aborted ? undefined : describeError(error);
    }
  }

  /** Call this just before a planned pause, but not before a repeated PAUSE. */
  noteServers(servers: readonly ConsoleRow[]): void {
    const pools = new Set(servers.filter((server) => !isLogin(server)).map(poolOf));
    this.#servedBefore = { pools, at: monotonic() };
  }

  /** Call this when a PAUSE has been sent. It protects the clients now, and the rule would keep their transactions open. */
  notePause(): void {
    this.#watching.abort();
  }

  /** Call this when a pause has begun. */
  prepare(): void {
    if (this.#isPaused) return;
    this.#isPaused = true;
    const prepare = async (): Promise<void> => {
      const { signal } = new AbortController();
      const databases = await this.#console.ask('SHOW DATABASES', signal);
      if (this.#isPaused) this.#ledTo = destinationsOf(databases);
      const lists = await this.#console.ask('SHOW LISTS', signal);
      // The console is a pool too.
      const isUsed = lists.some(({ list, items }) => list === 'pools' && Number(items) > 1);
      if (isUsed && this.#isPaused) this.#gate.prepare();
    };
    // `around` works without this, and reports the errors.
    prepare().catch(() => undefined);
  }

  /** Runs `resume`, also if the gate cannot be closed. The gate opens in the background. */
  async around<T>(paused: PauseScope, resume: () => Promise<T>, signal: AbortSignal): Promise<T> {
    if (paused !== 'all' && paused.length === 0) return resume();
    this.#isPaused = false;
    this.#watching.abort();
    const watching = (this.#watching = new AbortController());
    const pools: PendingPools = new Map();
    try {
      await runWithDeadline('delaying packets', this.#closeTimeout, signal, (on) =>
        this.#close(paused, pools, on),
      );
    } catch (error) {
      watching.abort();
      // Without pools, the console has failed, and `resume` reports that.
      if (pools.size > 0) this.#warn(error);
    }
    try {
      return await resume();
    } finally {
      this.#gate.dismiss();
      if (pools.size > 0) this.#opening = this.#open(pools, this.#hasMoved, watching.signal);
      this.#ledTo = this.#servedBefore = undefined;
    }
  }

  /** Fills `pools` with those that will log in. */
  async #close(paused: PauseScope, pools: PendingPools, signal: AbortSignal): Promise<void> {
    await this.#opening;
    const databases = await this.#console.ask('SHOW DATABASES', signal);
    const clients = await this.#clients(databases, signal);
    this.#waker.noteDatabases(databases);
    for (const client of clients) {
      const isPaused = paused === 'all' || paused.includes(String(client['database']));
      if (isPaused && client['state'] === 'waiting' && !this.#waker.isClosed(client))
        pools.set(poolOf(client), []);
    }
    const idle = this.#waker.choose(clients, databases);
    this.#hasIdlePools = idle.length > 0;
    for (const pool of idle) pools.set(pool, []);
    if (pools.size === 0) return;
    this.#stuck = stuckPools(clients, this.#servedBefore);
    const [before, now] = [this.#ledTo, destinationsOf(databases)];
    this.#hasMoved =
      before !== undefined &&
      clients
        .filter((client) => pools.has(poolOf(client)))
        .every(({ database }) => before.get(database) !== now.get(database));
    // PgBouncer refuses no client that waits. One that has a server can still lose it before the RESUME.
    const spared: TcpPeer[] = [];
    for (const client of clients) {
      const peer = { address: String(client['addr']), port: Number(client['port']) };
      const delayed = pools.get(poolOf(client));
      const isSafe = client['state'] === 'waiting' || (this.#hasMoved && Boolean(client['link']));
      if (delayed === undefined || isSafe) spared.push(peer);
      else delayed.push({ ...peer, link: client['link'] });
    }
    const linked = [...pools.values()].flat().filter(({ link }) => Boolean(link));
    if (linked.length === 0 || !(await this.#closeAroundTransactions(spared, linked, signal))) {
      await (this.#closing = this.#gate.close(spared, LONGEST_DELAY));
      // With this answer, PgBouncer has also read the statements that passed just before.
      await this.#console.ask('SHOW VERSION', signal);
    }
    this.#problems.settle('gate');
  }

  /**
   * Closes the gate, but lets open transactions go on for as long as PgBouncer keeps their servers.
   * @returns false if that has not worked, as when a server was closed before the rule could see it
   */
  async #closeAroundTransactions(
    spared: readonly TcpPeer[],
    linked: readonly DelayedClient[],
    signal: AbortSignal,
  ): Promise<boolean> {
    const before = portsInUse(await this.#console.ask('SHOW SERVERS', signal));
    const peers = linked.filter(({ link }) => before.has(link));
    if (peers.length === 0) return false;
    const whileOpen = peers.flatMap(({ link }) => before.get(link) ?? []);
    try {
      await (this.#closing = this.#gate.close(spared, LONGEST_DELAY, { peers, whileOpen }));
    } catch {
      // This kernel may still take the plain rule.
      signal.throwIfAborted();
      return false;
    }
    const after = portsInUse(await this.#console.ask('SHOW SERVERS', signal));
    return peers.every(({ link }) => after.get(link) === before.get(link));
  }

  /** Each client with the user of its pool. A database entry with `user=` has one pool for all who log in. */
  async #clients(databases: readonly ConsoleRow[], signal: AbortSignal): Promise<readonly ConsoleRow[]> {
    const forced = new Map(databases.map((row) => [row['name'], row['force_user']]));
    const clients = await this.#console.ask('SHOW CLIENTS', signal);
    return clients
      .filter(({ state }) => !String(state).endsWith('cancel_req'))
      .map((client) => ({ ...client, user: forced.get(client['database']) ?? client['user'] }));
  }

  async #open(pools: PendingPools, hasMoved: boolean, interrupt: AbortSignal): Promise<void> {
    // An aborted command would cost the connection to the console.
    const { signal } = new AbortController();
    const warn = (error: unknown): void => this.#warn(error);
    if (this.#hasIdlePools) await this.#waker.begin(signal).catch(warn);
    await Promise.allSettled([this.#untilLoggedIn(pools, hasMoved, interrupt, signal), this.#closing]);
    // The next attempt to pause may have kept these pools from logging in.
    this.#waker.noteEmptied(pools.keys(), NEXT_ATTEMPT_WITHIN);
    await Promise.all([
      this.#gate.open(signal).catch(warn),
      // The proxy's round of the pools repeats this.
      interrupt.aborted ? undefined : this.#waker.endIfDone(signal).catch(() => undefined),
    ]);
  }

  async #untilLoggedIn(
    pools: PendingPools,
    hasMoved: boolean,
    interrupt: AbortSignal,
    signal: AbortSignal,
  ): Promise<void> {
    const wakesUntil = monotonic() + WAKES_WITHIN;
    const isWaking = (pool: ConsoleRow): boolean =>
      this.#hasIdlePools && (isLoggingIn(pool) || monotonic() < wakesUntil);
    let limits: Promise<LimitCheck> | undefined;
    let narrowedTo: number | undefined;
    let checksWithoutLogin = 0;
    const haveLoggedIn = async (): Promise<boolean> => {
      if (interrupt.aborted) return true;
      const servers = await this.#console.ask('SHOW SERVERS', signal);
      const served = takeServed(pools, servers);
      if (pools.size === 0) return true;
      const all = await this.#console.ask('SHOW POOLS', signal, 'unused');
      const left = all.filter((pool) => pools.has(poolOf(pool)) && (hasWaiting(pool) || isWaking(pool)));
      if (left.length === 0) return true;
      if (served.length > 0) await this.#gate.spare(served);
      if (left.some((pool) => hasWaiting(pool) && isLoggingIn(pool))) return false;
      const isAtLimit = await (limits ??= readConnectionLimits(this.#console, signal));
      const isLoginDue = left.some(
        (pool) => hasWaiting(pool) && !this.#stuck.has(poolOf(pool)) && !isAtLimit(pool, servers),
      );
      if (isLoginDue && ++checksWithoutLogin < CHECKS_UNTIL_REFUSED) return false;
      // At a limit, only a waiting client makes PgBouncer free a connection.
      const pending = left.filter(
        (pool) => hasWaiting(pool) || isLoggingIn(pool) || !isAtLimit(pool, servers),
      );
      if (pending.length === 0) return true;
      // A new connection may belong to an idle pool.
      if (pending.length === narrowedTo || (!hasMoved && !pending.every(hasWaiting))) return false;
      // A pool that is idle, refused, or at a connection limit may take long. Only its own clients stay delayed for it.
      await this.#gate.narrow(pending.flatMap((pool) => pools.get(poolOf(pool)) ?? []));
      narrowedTo = pending.length;
      return false;
    };
    await until(
      haveLoggedIn,
      { what: 'waiting for logins', every: CHECK_INTERVAL, limit: LONGEST_DELAY },
      interrupt,
    );
  }

  #warn(error: unknown): void {
    this.#isKnownToWork = false;
    if (!this.#problems.isNew('gate', '')) return;
    this.#log?.warn(
      events.pgbouncerError,
      { bouncer: this.#name, error: describeError(error) },
      'pgcm could not delay new statements until PgBouncer has logged in to PostgreSQL. Right after a pause, some can ' +
        'fail with "server login has been failing". Check what the option delay-packets needs',
    );
  }
}

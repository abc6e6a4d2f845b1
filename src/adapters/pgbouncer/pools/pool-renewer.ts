import type { Bouncer, BouncerPool } from '../../../domain/routing/bouncer.js';
import type { KnownPool, PoolRenewer } from '../../../domain/routing/renewal.js';
import { monotonic } from '../../../util/time/clock.js';
import { sleep } from '../../../util/time/deadline.js';
import type { Milliseconds } from '../../../domain/time.js';
import { quoted, type ConsoleClient, type ConsoleRow } from '../console-connection.js';
import { isLogin } from '../pausing/login-wait.js';
import { noGrowth, type PauseCommands } from '../pausing/pause-commands.js';
import { isReady, poolOf, type PoolWaker } from '../pausing/pool-waker.js';

interface Renewable extends Pick<Bouncer, 'pools' | 'overrides' | 'setting'> {
  readonly poolReader: { readonly hasOwnSizes: boolean };
  readonly waker: Pick<PoolWaker, 'mayBeLimited'>;
}

const CHECK_INTERVAL: Milliseconds = 2;
const LONGEST_WAIT: Milliseconds = 250;
/** A long transaction must not keep a pool small for longer. */
const LONGEST_REFILL: Milliseconds = 1_000;

/** If a login begins just before the RECONNECT after all, the next one follows at once. */
const shortRetry = (usual: string): string => String(Math.min(Number(usual), 0.001));

/** The console's buffer for an argument, in bytes. */
const LONGEST_ARGUMENT = 63;

const never = new AbortController().signal;

const isReplication = ({ replication = 'none' }: ConsoleRow): boolean => replication !== 'none';

/** A pool that `mayLogIn` after so many checks has only idle clients, or a long transaction. */
const SETTLING_CHECKS = 10;

/** A pool that cannot grow still logs in once it is empty. While it has outdated connections, PgBouncer may close the others. */
function mayLogIn({ database, user, clients = 0 }: BouncerPool, servers: readonly ConsoleRow[]): boolean {
  const own = servers.filter((row) => row['database'] === database && row['user'] === user);
  return clients > 0 && (own.length === 0 || own.some((row) => Number(row['close_needed']) > 0));
}

/**
 * Only RECONNECT makes a pool forget the settings of its first login. It also interrupts the logins of its database, after
 * which PgBouncer refuses statements. So it is sent in a moment without logins, while the pools cannot grow. See "Failed
 * logins during a pause" in docs/developers/architecture.md.
 */
export class PgBouncerRenewer implements PoolRenewer {
  readonly #bouncer: Renewable;
  readonly #console: Pick<ConsoleClient, 'ask'>;
  readonly #pausing: Pick<PauseCommands, 'emptying'>;

  constructor(
    bouncer: Renewable,
    console: Pick<ConsoleClient, 'ask'>,
    pausing: Pick<PauseCommands, 'emptying'>,
  ) {
    this.#pausing = pausing;
    this.#bouncer = bouncer;
    this.#console = console;
  }

  async known(signal: AbortSignal, which?: 'dead-too'): Promise<readonly KnownPool[]> {
    const pools = await this.#bouncer.pools(signal, which ?? 'all');
    const rows = pools.length === 0 ? [] : await this.#console.ask('SHOW DATABASES', signal);
    const databases = new Map(rows.map(({ name, database }) => [name, String(database)]));
    return pools.map(({ database: name, user, poolMode }) => ({
      name,
      database: databases.get(name) ?? name,
      user,
      isPooled: poolMode !== 'session',
    }));
  }

  async preparing(signal: AbortSignal): Promise<readonly KnownPool[]> {
    const servers = (await this.#servers(signal)).filter((row) => Number(row['prepared_statements']) > 0);
    if (servers.length === 0) return [];
    return (await this.known(signal)).filter(
      (pool) =>
        pool.isPooled && servers.some(({ database, user }) => database === pool.name && user === pool.user),
    );
  }

  async renew(names: readonly string[], signal: AbortSignal): Promise<readonly string[]> {
    const { overrides, poolReader } = this.#bouncer;
    const closesSessions = await this.#closesSessions(signal);
    const isInTheWay = (server: ConsoleRow): boolean =>
      isLogin(server) || isReplication(server) || (closesSessions && Boolean(server['link']));
    const left = new Set(names);
    const unsettled = new Map<string, number>();
    const nextQuiet = async (before: Milliseconds): Promise<string | undefined> => {
      while (left.size > 0 && monotonic() < before) {
        const pools = await this.#bouncer.pools(signal, 'all');
        const servers = await this.#servers(signal);
        const busy = new Set(servers.filter(isInTheWay).map(({ database }) => database));
        for (const pool of pools) {
          const key = JSON.stringify([pool.database, pool.user]);
          const checks = mayLogIn(pool, servers) ? (unsettled.get(key) ?? 0) + 1 : 0;
          unsettled.set(key, checks);
          if (checks > 0 && checks <= SETTLING_CHECKS) busy.add(pool.database);
        }
        const quiet = left.values().find((name) => (canBeNamed(name) ? !busy.has(name) : busy.size === 0));
        if (quiet !== undefined) return quiet;
        await sleep(CHECK_INTERVAL, signal);
      }
      return undefined;
    };
    // An obstacle that lasts must not keep the pools small in every round.
    if ((await nextQuiet(monotonic() + LONGEST_WAIT)) === undefined) return [];
    try {
      await overrides.declare('renewal', { ...noGrowth(poolReader), server_login_retry: shortRetry }, signal);
      const reconnect = async (): Promise<void> => {
        const end = monotonic() + LONGEST_WAIT;
        for (let name = await nextQuiet(end); name !== undefined; name = await nextQuiet(end)) {
          await this.#console.ask(canBeNamed(name) ? `RECONNECT ${quoted(name)}` : 'RECONNECT', signal);
          left.delete(name);
        }
      };
      const limited = await this.#limitedPools(names, signal);
      await this.#pausing.emptying(limited, reconnect, signal);
      await this.#untilRefilled(limited, signal);
    } finally {
      await overrides.withdraw('renewal', never);
    }
    return names.filter((name) => !left.has(name));
  }

  /** PgBouncer remembers a login that a CONNECTION LIMIT has refused. Once such a pool is empty, it refuses statements. */
  async #limitedPools(names: readonly string[], signal: AbortSignal): Promise<readonly ConsoleRow[]> {
    return (await this.#bouncer.pools(signal))
      .filter(({ database, poolMode }) => names.includes(database) && poolMode !== 'session')
      .map(({ database, user }) => ({ database, user }))
      .filter((pool) => this.#bouncer.waker.mayBeLimited(pool));
  }

  /** Beside its outdated connections, a new one could meet the limit. PgBouncer would then disconnect all who wait. */
  async #untilRefilled(pools: readonly ConsoleRow[], signal: AbortSignal): Promise<void> {
    const end = monotonic() + LONGEST_REFILL;
    for (
      let left = pools.map(poolOf);
      left.length > 0 && monotonic() < end;
      await sleep(CHECK_INTERVAL, signal)
    ) {
      const servers = Map.groupBy(await this.#servers(signal), poolOf);
      left = left.filter((pool) => servers.get(pool)?.some(isReady) === false);
    }
  }

  /** server_fast_close would end each session that RECONNECT marks. After a move, it stays on until it is withdrawn here. */
  async #closesSessions(signal: AbortSignal): Promise<boolean> {
    const { overrides } = this.#bouncer;
    if (overrides.stateOf('outdated-sessions') !== 'none') {
      const isClosing = (await this.#servers(signal)).some((row) => Number(row['close_needed']) > 0);
      if (!isClosing || (await this.#bouncer.setting('server_fast_close', signal)) === '0')
        await overrides.withdraw('outdated-sessions', signal);
    }
    if ((await this.#bouncer.setting('server_fast_close', signal)) === '0') return false;
    return (await this.#bouncer.pools(signal)).some(({ poolMode }) => poolMode === 'session');
  }

  #servers(signal: AbortSignal): Promise<readonly ConsoleRow[]> {
    return this.#console.ask('SHOW SERVERS', signal);
  }
}

const canBeNamed = (name: string): boolean => Buffer.byteLength(quoted(name)) <= LONGEST_ARGUMENT;

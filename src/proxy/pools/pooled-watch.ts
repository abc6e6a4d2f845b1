import { isDeepStrictEqual } from 'node:util';
import type { Bouncer, BouncerPool } from '../../domain/routing/bouncer.js';
import type { ServerConnection, ServerConnections } from '../../domain/routing/endpoints.js';
import type { KnownPool } from '../../domain/routing/renewal.js';
import {
  DUMP_TOOLS,
  MOST_POOLED_DATABASES,
  MOST_SESSION_USERS,
  NEED_LASTS,
  type PooledDatabase,
  type PooledTool,
} from '../../domain/routing/session-use.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import type { Milliseconds } from '../../domain/time.js';
import { nextBeat } from '../../util/time/beat.js';
import { monotonic } from '../../util/time/clock.js';
import { Latest } from '../../util/tasks/latest.js';
import type { Chore } from '../../util/tasks/chores.js';
import { proxyRounds } from '../../util/tasks/rounds.js';
import type { PoolSnapshot } from './pool-round.js';

interface Watched {
  readonly bouncer: Pick<Bouncer, 'pools'>;
  readonly connections?: Pick<ServerConnections, 'servers'> | undefined;
}

export interface PooledWatchOptions {
  /** The PgBouncers that can pool the clients of the primary. */
  readonly writers: readonly Watched[];
  readonly readers?: Watched | undefined;
  /** All PgBouncers of this host. */
  readonly bouncers: readonly Pick<Bouncer, 'renewer'>[];
  readonly isPaused: () => boolean;
  readonly log: Log;
}

const MOST_REMEMBERED = 10;

/** Lists the pools that share their backends, and remembers the clients whose application_name shows that they need a session. */
export class PooledWatch implements Chore<PoolSnapshot> {
  readonly name = 'pooled connections';
  /** The process ids of the shared backends on the primary. */
  readonly backends = new Latest<readonly number[]>([]);
  /** The clients that were seen recently. Their order is stable, because each change is a write to etcd. */
  readonly tools = new Latest<readonly PooledTool[]>([]);
  readonly databases = new Latest<readonly PooledDatabase[]>([]);
  readonly #seen = new Map<string, { readonly tool: PooledTool; readonly at: Milliseconds }>();
  readonly #options: PooledWatchOptions;
  #known: readonly KnownPool[] = [];
  #used: readonly (readonly BouncerPool[])[] = [];
  #listAt: Milliseconds = 0;

  constructor(options: PooledWatchOptions) {
    this.#options = options;
  }

  async look(signal: AbortSignal, poolsOf: PoolSnapshot): Promise<void> {
    const { writers, readers, isPaused } = this.#options;
    if (isPaused()) return;
    const watched = readers === undefined ? writers : [...writers, readers];
    const used = await Promise.all(watched.map(({ bouncer }) => poolsOf(bouncer)));
    const isDue = monotonic() >= this.#listAt || !used.flat().every((pool) => this.#knows(pool));
    if (isDue) await this.#list(signal);
    // Without clients, the backends change only with their number.
    const isIdle = used.flat().every(({ clients }) => clients === 0) && isDeepStrictEqual(used, this.#used);
    this.#used = used;
    if (isIdle && !isDue) return;
    const shared = await Promise.all(watched.map((one, at) => sharedServers(one, used[at] ?? [], signal)));
    this.backends.set(shared.slice(0, writers.length).flatMap((servers) => servers.map(({ pid }) => pid)));
    for (const [key, { tool, at }] of this.#seen)
      if (monotonic() - at >= NEED_LASTS || this.#hasSessions(tool)) this.#seen.delete(key);
    for (const { user, database, application } of shared.flat())
      if (DUMP_TOOLS.includes(application) && !this.#hasSessions({ user, database }))
        this.#remember({ user, database, application });
    this.tools.set([...this.#seen.values()].map(({ tool }) => tool));
  }

  async #list(signal: AbortSignal): Promise<void> {
    this.#listAt = nextBeat(proxyRounds.knownPools) - proxyRounds.pools / 2;
    const lists = this.#options.bouncers.map(async ({ renewer }) => renewer?.known(signal).catch(() => []));
    this.#known = (await Promise.all(lists)).flatMap((pools) => pools ?? []);
    const databases = pooledDatabases(this.#known);
    if (!isDeepStrictEqual(databases, this.databases.value)) this.databases.set(databases);
  }

  #knows({ database, user, poolMode }: BouncerPool): boolean {
    return this.#known.some(
      (pool) => pool.name === database && pool.user === user && pool.isPooled === (poolMode !== 'session'),
    );
  }

  #hasSessions({ database, user }: Pick<PooledTool, 'database' | 'user'>): boolean {
    const pools = this.#known.filter((pool) => pool.name === database && pool.user === user);
    return pools.length > 0 && !pools.some(({ isPooled }) => isPooled);
  }

  #remember(tool: PooledTool): void {
    const key = JSON.stringify(tool);
    if (!this.#seen.has(key)) {
      if (this.#seen.size >= MOST_REMEMBERED) return;
      this.#options.log.warn(
        events.pooledTool,
        { ...tool },
        'a pooled client needs a session. See: pgcm status',
      );
    }
    this.#seen.set(key, { tool, at: monotonic() });
  }
}

/** The appliers of the route report a PgBouncer that does not answer. */
async function sharedServers(
  { connections }: Watched,
  pools: readonly BouncerPool[],
  signal: AbortSignal,
): Promise<readonly ServerConnection[]> {
  const servers = (await connections?.servers(signal).catch(() => [])) ?? [];
  const keyOf = ({ database, user }: Pick<ServerConnection, 'database' | 'user'>): string =>
    `${database}\0${user}`;
  const sessions = new Set(pools.filter(({ poolMode }) => poolMode === 'session').map(keyOf));
  return servers.filter((server) => !sessions.has(keyOf(server)));
}

function pooledDatabases(known: readonly KnownPool[]): readonly PooledDatabase[] {
  return [...Map.groupBy(known, ({ database }) => database)]
    .filter(([, pools]) => pools.some(({ isPooled }) => isPooled))
    .sort(([one], [other]) => (one < other ? -1 : 1))
    .slice(0, MOST_POOLED_DATABASES)
    .map(([database, pools]) => {
      const users = new Set(pools.flatMap(({ user, isPooled }) => (isPooled ? [] : user)));
      return { database, sessionUsers: [...users].sort().slice(0, MOST_SESSION_USERS) };
    });
}

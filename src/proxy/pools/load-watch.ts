import { isDeepStrictEqual } from 'node:util';
import type { Bouncer, BouncerPool } from '../../domain/routing/bouncer.js';
import { byDatabase, type FullPool, type PoolStrain } from '../../domain/routing/pool-state.js';
import type { DatabaseUse } from '../../domain/routing/pool-waits.js';
import type { Milliseconds } from '../../domain/time.js';
import type { Chore } from '../../util/tasks/chores.js';
import { Latest } from '../../util/tasks/latest.js';
import { proxyRounds } from '../../util/tasks/rounds.js';
import { monotonic } from '../../util/time/clock.js';
import type { PoolSnapshot } from './pool-round.js';

export interface LoadWatchOptions {
  readonly endpoint: string;
  readonly bouncers: readonly Pick<Bouncer, 'pools'>[];
  readonly isPaused: () => boolean;
  /** The CPU time that this endpoint's PgBouncer has used so far. */
  readonly processorTime?: ((endpoint: string) => Promise<Milliseconds | undefined>) | undefined;
}

/** A look that finds a queue adds a point to its pool, and another look takes some away. So a short burst never counts. */
const POINTS = { lost: 3, full: 7, most: 12 };

/** A share of one processor. */
export const SATURATED = 0.9;
const PROCESSOR_SPAN: Milliseconds = 5_000;

/** Watches what limits the throughput of one endpoint, and who uses it. */
export class LoadWatch implements Chore<PoolSnapshot> {
  readonly name: string;
  readonly endpoint: string;
  readonly databases = new Latest<readonly DatabaseUse[]>([]);
  /** Each change is a write to etcd, so its figures change rarely. */
  readonly strain = new Latest<PoolStrain>({ full: [], saturated: [] });
  /** The share of one processor that PgBouncer has used lately. Not measured while it has no clients. */
  processorShare: number | undefined;
  readonly #options: LoadWatchOptions;
  readonly #queued = new Map<string, { readonly points: number; readonly pool: FullPool }>();
  #clock: { readonly at: Milliseconds; readonly used: Milliseconds | undefined } | undefined;
  #reportedAt: Milliseconds = -Infinity;

  constructor(options: LoadWatchOptions) {
    this.name = `load of the ${options.endpoint} endpoint`;
    this.endpoint = options.endpoint;
    this.#options = options;
  }

  async look(_signal: AbortSignal, poolsOf: PoolSnapshot): Promise<void> {
    const { bouncers, isPaused } = this.#options;
    if (isPaused()) return;
    const pools = (await Promise.all(bouncers.map(poolsOf))).flat();
    // The queues of a pause say nothing about the load.
    if (isPaused()) return;
    const databases = byDatabase(
      pools.map(({ database, clients = 0, clientsWaiting: waiting, servers }) => ({
        database,
        clients,
        waiting,
        servers,
      })),
    );
    if (!isDeepStrictEqual(databases, this.databases.value)) this.databases.set(databases);
    // A session never waits for another one.
    if (this.endpoint !== 'session') this.#count(pools);
    await this.#measure(databases.some(({ clients }) => clients > 0));
    this.#report();
  }

  #count(pools: readonly BouncerPool[]): void {
    const sum = (of: 'servers' | 'clientsWaiting'): number => pools.reduce((all, one) => all + one[of], 0);
    const whole = { endpoint: this.endpoint, allServers: sum('servers'), allWaiting: sum('clientsWaiting') };
    const others = new Map(this.#queued);
    for (const { database, user, servers, clientsWaiting, isClosed } of pools) {
      if (clientsWaiting === 0 || servers === 0 || isClosed === true) continue;
      const key = JSON.stringify([database, user]);
      const points = Math.min(POINTS.most, (others.get(key)?.points ?? 0) + 1);
      this.#queued.set(key, { points, pool: { ...whole, database, user, servers, clientsWaiting } });
      others.delete(key);
    }
    for (const [key, { points, pool }] of others) {
      if (points > POINTS.lost) this.#queued.set(key, { points: points - POINTS.lost, pool });
      else this.#queued.delete(key);
    }
  }

  async #measure(hasClients: boolean): Promise<void> {
    const before = this.#clock;
    if (!hasClients) this.#clock = this.processorShare = undefined;
    if (!hasClients || (before !== undefined && monotonic() - before.at < PROCESSOR_SPAN)) return;
    const used = await this.#options.processorTime?.(this.endpoint);
    this.#clock = { at: monotonic(), used };
    // A restart of PgBouncer resets the count.
    const isKnown = used !== undefined && before?.used !== undefined && used >= before.used;
    this.processorShare = isKnown ? (used - before.used) / (this.#clock.at - before.at) : undefined;
  }

  #report(): void {
    const full = [...this.#queued.values()]
      .flatMap(({ points, pool }) => (points >= POINTS.full ? pool : []))
      .sort((a, b) => b.clientsWaiting - a.clientsWaiting)
      .slice(0, 1);
    const saturated = (this.processorShare ?? 0) >= SATURATED ? [this.endpoint] : [];
    const before = this.strain.value;
    const isAlike = full.length === before.full.length && saturated.length === before.saturated.length;
    if (isAlike && (full.length === 0 || monotonic() - this.#reportedAt < proxyRounds.inspection)) return;
    this.#reportedAt = monotonic();
    this.strain.set({ full, saturated });
  }
}

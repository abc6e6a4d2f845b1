import type { Bouncer, BouncerPool } from '../../domain/routing/bouncer.js';
import { LONG_WAIT, type PoolQueue } from '../../domain/routing/pool-waits.js';
import type { Milliseconds } from '../../domain/time.js';
import type { Chore } from '../../util/tasks/chores.js';
import { Latest } from '../../util/tasks/latest.js';
import { proxyRounds } from '../../util/tasks/rounds.js';
import { monotonic } from '../../util/time/clock.js';
import type { PoolSnapshot } from './pool-round.js';

export interface QueueWatchOptions {
  readonly endpoint: string;
  readonly bouncers: readonly Pick<Bouncer, 'pools'>[];
  /** Whether clients wait for a switchover or for a primary. That has its own findings. */
  readonly isPaused: () => boolean;
}

/** A queue with shorter waits moves quickly. */
const SLOW: Milliseconds = 1_000;

/** Clients with a short timeout give up and return. Their queue then looks quick for a moment. */
const LULL: Milliseconds = 3_500;

interface SlowQueue {
  readonly queue: PoolQueue;
  readonly since: Milliseconds;
  readonly seenAt: Milliseconds;
}

/** Watches how long the clients of one endpoint wait for their pools. */
export class QueueWatch implements Chore<PoolSnapshot> {
  readonly name: string;
  readonly endpoint: string;
  /** The queues at the last look. */
  queues: readonly PoolQueue[] = [];
  /** The worst queue that has been slow for LONG_WAIT. Each change is a write to etcd, so its figures change rarely. */
  readonly lasting = new Latest<PoolQueue | undefined>(undefined);
  readonly #options: QueueWatchOptions;
  readonly #slow = new Map<string, SlowQueue>();
  /** An earlier process may have paused the clients until now. */
  #pausedAt: Milliseconds = monotonic();
  #reportedAt: Milliseconds = -Infinity;

  constructor(options: QueueWatchOptions) {
    this.name = `queues of the ${options.endpoint} endpoint`;
    this.endpoint = options.endpoint;
    this.#options = options;
  }

  async look(_signal: AbortSignal, poolsOf: PoolSnapshot): Promise<void> {
    const { bouncers, isPaused } = this.#options;
    const all = isPaused() ? [] : await Promise.all(bouncers.map(poolsOf));
    const now = monotonic();
    if (isPaused()) {
      this.#pausedAt = now;
      this.#slow.clear();
    }
    this.queues = all.flatMap((pools, bouncer) =>
      pools
        .filter(({ clientsWaiting, isClosed }) => clientsWaiting > 0 && isClosed !== true)
        .map((pool) => this.#see(bouncer, pool, now)),
    );
    for (const [key, { queue, seenAt }] of this.#slow)
      if (now - seenAt > (isLong(queue) ? 0 : LULL)) this.#slow.delete(key);
    this.#report(now);
  }

  #see(bouncer: number, pool: BouncerPool, now: Milliseconds): PoolQueue {
    const { database, user, clientsWaiting, servers } = pool;
    const key = JSON.stringify([bouncer, database, user]);
    const since = this.#slow.get(key)?.since;
    // PgBouncer may show no time for a login that waits for the first connection of its pool.
    const isUntimed = servers === 0 && pool.longestWait === 0;
    const waited = isUntimed ? now - (since ?? now) : pool.longestWait;
    const longestWait = Math.round(Math.min(waited, now - this.#pausedAt));
    const queue = { endpoint: this.endpoint, database, user, clientsWaiting, servers, longestWait };
    if (isUntimed || longestWait >= SLOW)
      this.#slow.set(key, { queue, since: since ?? now - longestWait, seenAt: now });
    return queue;
  }

  #report(now: Milliseconds): void {
    const [worst] = [...this.#slow.values()]
      .filter(({ since, seenAt }) => seenAt - since >= LONG_WAIT)
      .map(({ queue }) => queue)
      .sort((one, other) => other.longestWait - one.longestWait);
    const before = this.lasting.value;
    if (worst === before) return;
    const isAlike = worst !== undefined && before !== undefined && isLong(worst) === isLong(before);
    if (isAlike && now - this.#reportedAt < proxyRounds.inspection) return;
    this.#reportedAt = now;
    this.lasting.set(worst);
  }
}

const isLong = ({ longestWait }: PoolQueue): boolean => longestWait >= LONG_WAIT;

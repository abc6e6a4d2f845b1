import type { Bouncer, BouncerPool, PauseScope } from '../../domain/routing/bouncer.js';
import type { PublishedTopology } from '../../domain/cluster/published-topology.js';
import type { Milliseconds } from '../../domain/time.js';
import type { Latest } from '../../util/tasks/latest.js';
import { runServices, type Service } from '../../util/tasks/service-group.js';
import { periodically } from '../../util/tasks/periodically.js';
import { proxyRounds } from '../../util/tasks/rounds.js';
import { onBeat } from '../../util/time/beat.js';

export interface TroubleWatchOptions {
  readonly topology: Latest<PublishedTopology | undefined>;
  readonly bouncers: readonly Pick<Bouncer, 'pools'>[];
  readonly follows: () => PauseScope;
  /** Whether clients are paused. During a pause, waiting clients are not a sign of trouble. */
  readonly isPaused: () => boolean;
  readonly onTrouble: () => void;
  /** The time between two checks of the PgBouncers; by default 1 s. */
  readonly interval?: Milliseconds;
}

/**
 * Calls `onTrouble` at either of these signs that the primary is in trouble:
 * - `pgcm supervise` has reported in etcd that the primary is lost.
 * - Clients are waiting, and PgBouncer has no connection to PostgreSQL.
 */
export class TroubleWatch implements Service {
  readonly name = 'trouble-watch';
  readonly #options: TroubleWatchOptions;

  constructor(options: TroubleWatchOptions) {
    this.#options = options;
  }

  async run(signal: AbortSignal): Promise<void> {
    const [failure] = await runServices(
      [
        { name: 'watching for a lost primary', run: (on) => this.#watchTopology(on) },
        { name: 'watching for clients without a server', run: (on) => this.#watchPools(on) },
      ],
      signal,
    );
    if (failure !== undefined) throw failure.error;
  }

  async #watchTopology(signal: AbortSignal): Promise<void> {
    const { topology, onTrouble } = this.#options;
    while (!signal.aborted) {
      if (isLost(topology.value)) onTrouble();
      await topology.changed(undefined, signal);
    }
  }

  /**
   * Polls the pools of each PgBouncer. A PgBouncer that does not answer is skipped silently, because RouteApplier
   * already logs the error.
   */
  async #watchPools(signal: AbortSignal): Promise<void> {
    const { bouncers, isPaused, onTrouble, interval = proxyRounds.pools } = this.#options;
    await periodically({ interval: onBeat(interval) }, signal, async () => {
      if (isPaused()) return;
      const pools = await Promise.all(bouncers.map((bouncer) => bouncer.pools(signal).catch(() => [])));
      if (pools.flat().some((pool) => this.#hasNoServer(pool))) onTrouble();
    });
  }

  /**
   * Whether a pool has waiting clients but no connection to PostgreSQL. This happens after a failed login to
   * PostgreSQL, while PgBouncer waits to retry.
   */
  #hasNoServer({ database, clientsWaiting, servers }: BouncerPool): boolean {
    const follows = this.#options.follows();
    return (follows === 'all' || follows.includes(database)) && clientsWaiting > 0 && servers === 0;
  }
}

export function isLost(topology: PublishedTopology | undefined): boolean {
  return topology?.primary.state === 'lost';
}

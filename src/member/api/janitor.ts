import type { ClusterControl } from '../../domain/cluster/cluster.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import type { LockView } from '../../domain/stores.js';
import type { Limit, Milliseconds } from '../../domain/time.js';
import type { Service } from '../../util/tasks/service-group.js';
import { monotonic } from '../../util/time/clock.js';
import { runWithDeadline } from '../../util/time/deadline.js';
import { periodically } from '../../util/tasks/periodically.js';
import { superviseRounds } from '../../util/tasks/rounds.js';
import { onBeat } from '../../util/time/beat.js';

/**
 * The id that pgcm uses if an API client asks to move the primary but sends no switchover id. The failover command of
 * pgsql-cluster-manager (the predecessor of pgcm) is such a client.
 */
export const UNNAMED = 'unnamed';

export interface JanitorOptions {
  readonly manager: Pick<ClusterControl, 'leftovers' | 'cancelSwitchover'>;
  readonly lock: Pick<LockView, 'owner'>;
  readonly log: Log;
  /** The timeout for one request to etcd. */
  readonly etcdTimeout: Limit;
  /** How often to check for move requests that dead switchovers have left behind. The default is 15 s. */
  readonly interval?: Milliseconds;
}

/** The timeout for one check, including the time to withdraw the requests that the check finds. */
const TIMEOUT: Milliseconds = 30_000;

/**
 * Cleans up after dead switchovers. A switchover asks the cluster manager to move the primary. If the switchover then
 * dies, this class withdraws the move request. A running switchover holds the failover lock in etcd, so a switchover
 * without this lock counts as dead. This class runs in every `pgcm supervise`, so any surviving node can do the
 * cleanup.
 */
export class Janitor implements Service {
  readonly name = 'janitor';
  readonly #options: JanitorOptions;
  #orphansBefore: ReadonlySet<string> = new Set();
  #seen: { readonly moves: number; readonly at: Milliseconds } | undefined;

  constructor(options: JanitorOptions) {
    this.#options = options;
  }

  /**
   * The result of the last successful check. `moves` is the number of move requests still in the cluster manager, and
   * `at` is the time when the check began.
   */
  get seen(): { readonly moves: number; readonly at: Milliseconds } | undefined {
    return this.#seen;
  }

  async run(signal: AbortSignal): Promise<void> {
    const { interval = superviseRounds.orphanedMoves, log } = this.#options;
    const onError = (error: string): void =>
      log.warn(events.orphanedMove, { error }, 'could not check for requests of dead switchovers');
    await periodically({ interval: onBeat(interval), onError }, signal, () =>
      runWithDeadline('checking for requests of dead switchovers', TIMEOUT, signal, (on) => this.#sweep(on)),
    );
  }

  async #sweep(signal: AbortSignal): Promise<void> {
    const { manager, lock, etcdTimeout } = this.#options;
    // Read the requests first, and then the lock. A switchover holds the lock when it makes its request. So if the
    // sender of a request no longer holds the lock, the sender is dead. If the lock were read first, a switchover that
    // begins between the two reads would seem dead.
    const at = monotonic();
    const moves = await manager.leftovers(signal);
    this.#seen = { moves: moves.length, at };
    if (moves.length === 0) {
      this.#orphansBefore = new Set();
      return;
    }
    const owner = await runWithDeadline('reading the failover lock', etcdTimeout, signal, (on) =>
      lock.owner(on),
    );
    const orphans = moves.filter((id) => id !== (owner?.holder?.id ?? (owner && UNNAMED)));
    // All requests without a switchover id get the same id, UNNAMED. Requests are withdrawn by id, so withdrawing
    // UNNAMED could also cancel a switchover that has just started. To be safe, withdraw UNNAMED only if two checks in
    // a row have found it among the `orphans`.
    const expired = orphans.filter((id) => id !== UNNAMED || this.#orphansBefore.has(id));
    this.#orphansBefore = new Set(orphans);
    for (const id of expired) await this.#remove(id, signal);
    if (expired.length > 0) this.#seen = { moves: moves.length - expired.length, at };
  }

  async #remove(id: string, signal: AbortSignal): Promise<void> {
    const { manager, log } = this.#options;
    const removed = await manager.cancelSwitchover(id, signal);
    // If nothing was removed, `pgcm supervise` on another node has already withdrawn the request.
    if (removed.length === 0) return;
    log.warn(
      events.orphanedMove,
      { switchover: id },
      'withdrew the request of a switchover that no longer holds the failover lock',
    );
  }
}

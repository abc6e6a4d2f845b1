import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import type { Mandate } from '../../domain/cluster/mandate.js';
import type { RejoinOrder, RejoinOutcome } from '../../domain/cluster/node-api.js';
import type { Postgres } from '../../domain/postgres.js';
import type { HistoryStore, LockView } from '../../domain/stores.js';
import { reportedSteps, type SwitchoverReport } from '../../domain/cluster/switchover.js';
import type { Limit, Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import { runWithDeadline } from '../../util/time/deadline.js';
import { LogOnce } from '../../util/tasks/log-once.js';
import type { Service } from '../../util/tasks/service-group.js';
import { periodically } from '../../util/tasks/periodically.js';
import type { ClusterWatch } from '../observe/cluster-watch.js';
import { superviseRounds } from '../../util/tasks/rounds.js';

export interface OrphanRejoinOptions {
  readonly lock: Pick<LockView, 'owner'>;
  readonly history: Pick<HistoryStore, 'list'>;
  readonly postgres: Pick<Postgres, 'state'>;
  readonly rejoin: {
    run(order: RejoinOrder, pass: () => Promise<void>, signal: AbortSignal): Promise<RejoinOutcome>;
  };
  /** Throws if a switchover holds the failover lock. */
  readonly pass: (signal: AbortSignal) => Promise<void>;
  readonly localName: (signal: AbortSignal) => Promise<string>;
  readonly cluster: Pick<ClusterWatch, 'recent' | 'addressOf'>;
  readonly log: Log;
  /** The timeout for one request to etcd. */
  readonly etcdTimeout: Limit;
  /** How often to check whether the old primary needs to be started. By default every 5 s. */
  readonly interval?: Milliseconds;
}

/** The maximum age of the cached cluster state that is used to find the new primary. */
const MAX_VIEW_AGE: Milliseconds = 5_000;
/** How long PostgreSQL may take to start as a standby. */
const REJOIN_TIMEOUT: Milliseconds = 30_000;
/** How long to keep trying to restart the old primary after the failover lock is released. */
const GIVE_UP_AFTER: Milliseconds = 120_000;

/** A switchover that moves the primary away from this node. */
interface TrackedSwitchover {
  readonly switchover: string;
  /** When `pgcm supervise` first saw that the failover lock was free. Undefined until then. */
  lockLostAt: Milliseconds | undefined;
}

/**
 * Starts the old primary as a standby if `pgcm failover` died before its `rejoin` step. Without this class, PostgreSQL
 * on this node would stay down, and the next switchover would be refused. The old primary is started only if its WAL
 * has not diverged from the WAL of the new primary.
 *
 * This class learns of a switchover when that switchover asks this node to run a checkpoint or to move the primary.
 */
export class OrphanRejoin implements Service {
  readonly name = 'orphan-rejoin';
  readonly #options: OrphanRejoinOptions;
  #served: TrackedSwitchover | undefined;
  readonly #problems = new LogOnce();

  constructor(options: OrphanRejoinOptions) {
    this.#options = options;
  }

  /**
   * Call this when a switchover is about to move the primary away from this node. This class tracks only the latest
   * switchover.
   */
  serves({ switchover, noRejoin }: Pick<Mandate, 'switchover' | 'noRejoin'>): void {
    this.#served = noRejoin === true ? undefined : { switchover, lockLostAt: undefined };
  }

  async run(signal: AbortSignal): Promise<void> {
    const { interval = superviseRounds.orphanedPrimary, log } = this.#options;
    const report = (error: string): void =>
      log.warn(events.rejoinEnd, { error }, 'could not start PostgreSQL on this node as a standby yet');
    await periodically({ interval }, signal, async () => {
      const served = this.#served;
      if (served === undefined) return;
      const check = async (): Promise<void> => {
        const done = await this.#check(served, signal);
        // If a new switchover has replaced `#served` during the check, keep tracking the new one.
        if (done && this.#served === served) this.#served = undefined;
      };
      const error = await this.#problems.attempt('rejoin', check, report, () => signal.aborted);
      if (error !== undefined && this.#served === served && overdue(served)) this.#served = undefined;
    });
  }

  /** @returns true if this switchover needs no further action */
  async #check(served: TrackedSwitchover, signal: AbortSignal): Promise<boolean> {
    const { lock, history, etcdTimeout } = this.#options;
    const bounded = <T>(what: string, work: (on: AbortSignal) => Promise<T>): Promise<T> =>
      runWithDeadline(what, etcdTimeout, signal, work);
    // While a switchover holds the lock, that switchover decides what happens to the old primary.
    if ((await bounded('reading the failover lock', (on) => lock.owner(on))) !== undefined) return false;
    served.lockLostAt ??= monotonic();
    const { reports } = await bounded('reading the reports', (on) => history.list(on));
    if (reports.some((report) => report.id === served.switchover && rejoinStepSucceeded(report))) return true;
    const overlong = overdue(served);
    switch (await this.#role(signal)) {
      case 'standby':
        return true;
      case 'primary':
        // This node is still the primary, but the cluster manager may yet demote it. Keep checking until GIVE_UP_AFTER.
        return overlong;
      case 'down':
        return (await this.#rejoin(served, signal)) || overlong;
    }
  }

  async #role(signal: AbortSignal): Promise<'primary' | 'standby' | 'down'> {
    try {
      return (await this.#options.postgres.state(signal)).inRecovery ? 'standby' : 'primary';
    } catch (error) {
      if (signal.aborted) throw error;
      return 'down';
    }
  }

  /** @returns false if the new primary is not known yet */
  async #rejoin({ switchover }: TrackedSwitchover, signal: AbortSignal): Promise<boolean> {
    const { rejoin, pass, localName, cluster, log } = this.#options;
    const finding = cluster.recent(MAX_VIEW_AGE)?.topology.primary;
    if (finding?.kind !== 'one' || finding.name === (await localName(signal))) return false;
    const primary = { name: finding.name, address: cluster.addressOf(finding.name) };
    log.warn(
      events.rejoinStart,
      { switchover, primary: primary.name },
      'the switchover ended without restarting the local PostgreSQL as a standby: checking whether it is safe to start',
    );
    // `rejoin.run` logs the result.
    await rejoin.run({ primary, timeout: REJOIN_TIMEOUT }, () => pass(signal), signal);
    return true;
  }
}

function overdue({ lockLostAt }: TrackedSwitchover): boolean {
  return lockLostAt !== undefined && monotonic() - lockLostAt > GIVE_UP_AFTER;
}

/**
 * Whether the `rejoin` step of the switchover succeeded. The step also counts as a success if the operator chose to
 * leave the old primary stopped.
 */
function rejoinStepSucceeded({ steps }: SwitchoverReport): boolean {
  return steps.some(({ name, error }) => name === reportedSteps.rejoin && error === '');
}

import type {
  BuiltInManager,
  ClusterManager,
  ClusterView,
  ViewAttempt,
} from '../../domain/cluster/cluster.js';
import { PgcmError } from '../../domain/errors.js';
import type { ManagerInspection } from '../../domain/checks/inspection.js';
import { DEFAULT_HANDOVER_TIMEOUT } from '../../domain/cluster/mandate.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import { sleep } from '../../util/time/deadline.js';
import { until } from '../../util/time/until.js';
import { MAINTENANCE, withoutEtcd } from './obstacles.js';
import type { SharedState } from '../shared.js';
import { viewOf } from './topology.js';
import { withUnusableRecords } from './unusable-record.js';

import { Member, type MemberOptions } from '../member.js';

/** How often `follow()` reports the cluster state when nothing changes. */
const REPEAT_INTERVAL: Milliseconds = 1_000;

/** `follow()` batches changes for this long, because a promotion causes a burst of them. */
const BATCH_DELAY: Milliseconds = 50;

/**
 * Replaces `BATCH_DELAY` during a switchover to another member, so that reports do not slow down the switchover.
 * Clients do not notice this longer delay, because the new primary publishes its own address in etcd.
 */
const MOVE_BATCH_DELAY: Milliseconds = 500;

const NO_MEMBERS = { members: [], reports: [] };

/** How often `cancelSwitchover()` checks whether a promotion is still in progress. */
const CLAIM_POLL_INTERVAL: Milliseconds = 50;

/**
 * The cluster manager for native clusters, in which pgcm itself runs PostgreSQL. The members coordinate through etcd.
 * docs/architecture.md explains how.
 */
export class Native implements ClusterManager {
  readonly name = 'native';
  readonly maxSilence: Milliseconds = 3 * REPEAT_INTERVAL;
  readonly builtIn: BuiltInManager;
  readonly #options: MemberOptions;
  readonly #member: Member;
  readonly #shared: SharedState;

  constructor(options: MemberOptions) {
    this.#options = options;
    this.#member = new Member(options);
    this.#shared = this.#member.shared;
    this.builtIn = this.#member.builtIn;
  }

  localName(): Promise<string> {
    return Promise.resolve(this.#options.self.name);
  }

  /** Reads etcd directly, because `follow()` may not have received the state of the cluster yet. */
  async look(signal: AbortSignal): Promise<ClusterView> {
    const { record } = this.#options;
    this.#shared.see(await record.read(signal));
    return this.#view(true);
  }

  async follow(onAttempt: (attempt: ViewAttempt) => void, signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      if (this.#shared.isComplete) {
        onAttempt({ kind: 'seen', began: monotonic(), view: this.#view(this.#member.observer.isSure) });
      }
      await this.#member.changed.changed(REPEAT_INTERVAL, signal);
      await sleep(this.#shared.clientsWaitForAnother ? MOVE_BATCH_DELAY : BATCH_DELAY, signal);
    }
  }

  #view(hasQuorum: boolean): ClusterView {
    const { trusted, whyUntrusted, coordination = NO_MEMBERS } = this.#shared;
    return viewOf({ record: trusted, whyNone: whyUntrusted, coordination, hasQuorum });
  }

  hint(): void {
    // A hint changes how often pgcm polls a cluster manager. The native manager needs no polling, because it watches
    // etcd. So it ignores hints.
  }

  async inspect(signal: AbortSignal): Promise<ManagerInspection> {
    if (!this.#shared.hearsEtcd) {
      const obstacle = withoutEtcd(await this.#options.silentEtcdMembers(signal));
      return { topology: this.#view(false).topology, obstacles: [obstacle], moves: [] };
    }
    const [{ topology }, coordination] = await Promise.all([
      this.look(signal),
      this.#options.coordination.read(signal),
    ]);
    const { maintenance, moves } = coordination;
    const inspection = {
      topology,
      obstacles: maintenance ? [MAINTENANCE] : [],
      moves: moves.map(({ id }) => id),
    };
    return withUnusableRecords(inspection, this.#shared, coordination);
  }

  switchover(
    to: string,
    id: string,
    signal: AbortSignal,
    handover = DEFAULT_HANDOVER_TIMEOUT,
  ): Promise<void> {
    return this.#member.handover.request(to, id, handover, signal);
  }

  /**
   * Deletes the switchover request in etcd, so that it cannot cause a promotion any more. If a promotion has already
   * begun, waits for it to finish.
   */
  async cancelSwitchover(id: string | undefined, signal: AbortSignal): Promise<readonly string[]> {
    const { coordination, record } = this.#options;
    const withdrawn = await coordination.withdrawMoves(id, signal);
    if (withdrawn.length === 0) return withdrawn;
    this.#shared.see(await record.read(signal));
    await until(
      () => !this.#shared.isClaimed,
      { what: 'waiting for a promotion', every: CLAIM_POLL_INTERVAL },
      signal,
    );
    return withdrawn;
  }

  async leftovers(signal: AbortSignal): Promise<readonly string[]> {
    return (await this.#options.coordination.read(signal)).moves.map(({ id }) => id);
  }

  /** No action is needed here: the control loop automatically turns an old primary into a standby. */
  rejoin(): Promise<void> {
    const { name } = this.#options.self;
    if (this.#shared.trusted?.primary !== name) return Promise.resolve();
    return Promise.reject(new PgcmError('refused', `${name} is the primary, and cannot rejoin as a standby`));
  }

  rejoinCommands(): Promise<readonly string[]> {
    return Promise.resolve(['pgcm status']);
  }

  dataDirectory(): Promise<undefined> {
    return Promise.resolve(undefined);
  }
}

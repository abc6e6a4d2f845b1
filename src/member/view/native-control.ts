import type { ManagerInspection } from '../../domain/checks/inspection.js';
import type { ClusterControl, ClusterView, ViewAttempt } from '../../domain/cluster/cluster.js';
import { DEFAULT_HANDOVER_TIMEOUT } from '../../domain/cluster/mandate.js';
import type { Milliseconds } from '../../domain/time.js';
import type { Member } from '../member.js';
import type { MemberOptions } from '../options.js';
import type { SharedState } from '../shared.js';
import { MAINTENANCE, withoutEtcd } from './obstacles.js';
import { viewOf } from './topology.js';
import { withUnusableRecords } from './unusable-record.js';
import { WakeUp } from '../../util/tasks/wake-up.js';
import { monotonic } from '../../util/time/clock.js';
import { until } from '../../util/time/until.js';
import { superviseRounds } from '../../util/tasks/rounds.js';
import { untilBeat } from '../../util/time/beat.js';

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

/** The cluster as a native member knows it from etcd. */
export class NativeControl implements ClusterControl {
  readonly name = 'native';
  readonly maxSilence: Milliseconds = 3 * superviseRounds.view;
  readonly #options: MemberOptions;
  readonly #member: Member;
  readonly #shared: SharedState;
  /** Clients wait for the view that follows a promotion of this member, so it is not batched. */
  readonly #promoted = new WakeUp();

  constructor(member: Member) {
    this.#options = member.options;
    this.#member = member;
    this.#shared = member.shared;
    member.news.written.add(() => this.#isPromoted && this.#promoted.now());
  }

  /** Whether the entitlement record confirms a promotion that this member's report does not show yet. */
  get #isPromoted(): boolean {
    const { primary, timeline, claim } = this.#shared.trusted ?? {};
    const isOwn = primary === this.#options.self.name && claim === undefined;
    return isOwn && timeline === this.#member.observing.promotion.timeline;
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
        onAttempt({
          kind: 'seen',
          began: monotonic(),
          view: this.#view(this.#member.observing.observer.isSure),
        });
      }
      if ((await this.#member.changed.changed(untilBeat(superviseRounds.view), signal)) !== 'changed')
        continue;
      await this.#promoted.wait(this.#shared.clientsWaitForAnother ? MOVE_BATCH_DELAY : BATCH_DELAY, signal);
    }
  }

  #view(hasQuorum: boolean): ClusterView {
    const { trusted, whyUntrusted, coordination = NO_MEMBERS } = this.#shared;
    const promoted = this.#isPromoted ? this.#options.self.name : undefined;
    return viewOf({
      record: trusted,
      whyNone: whyUntrusted ?? this.#whyNoRecord(),
      coordination,
      hasQuorum,
      promoted,
      silenceTimeout: this.#member.observing.host.silence,
    });
  }

  /** Undefined if the cluster has not been created yet. */
  #whyNoRecord(): string | undefined {
    const { record, seen } = this.#shared;
    if (record === undefined) return 'etcd has not answered since pgcm supervise was started';
    return seen === undefined ? undefined : 'etcd has no record of who may be promoted';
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
    withoutLogin = false,
  ): Promise<void> {
    return this.#member.acting.handover.request(to, id, handover, signal, withoutLogin);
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
}

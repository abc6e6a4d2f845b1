import { isOutdone } from '../domain/checks/rehearsal.js';
import { describeError, hasCode } from '../domain/errors.js';
import { events } from '../domain/events.js';
import type { SeenRecord } from '../domain/replication/entitlement.js';
import type { Milliseconds } from '../domain/time.js';
import type { ControlLoop } from './act/control-loop.js';
import { listMember } from './duties/listing.js';
import type { MemberOptions } from './options.js';
import { actingParts, type Acting } from './parts/acting.js';
import { News } from './parts/common.js';
import { decidingParts, type Deciding } from './parts/deciding.js';
import { dutyParts, type Duties } from './parts/duties.js';
import { observingParts, type Observing } from './parts/observing.js';
import { followSilenceRules } from './parts/silence.js';
import { SharedState } from './shared.js';
import { Latest } from '../util/tasks/latest.js';
import { LogOnce } from '../util/tasks/log-once.js';
import { runServices, type Service } from '../util/tasks/service-group.js';
import { retryForever } from '../util/time/retry.js';

const RETRY = { min: 500, max: 5_000 } satisfies Record<string, Milliseconds>;

/** How often the watchdog hears from a member that still waits for etcd. */
const WAIT_INTERVAL: Milliseconds = 1_000;

/** Runs one member's PostgreSQL until the signal is aborted. The abort does not stop PostgreSQL. */
export class Member implements Service {
  readonly name = 'the native cluster manager';
  readonly options: MemberOptions;
  readonly shared: SharedState;
  readonly news = new News();
  /** Counts `news.changed`, for those who wait for it. */
  readonly changed = new Latest(0);
  readonly acting: Acting;
  readonly observing: Observing;
  readonly #deciding: Deciding;
  readonly #duties: Duties;
  /** True if this host was already a member of the cluster, but could not reach etcd at startup. */
  #startsWithoutEtcd = false;
  #isListed = false;

  constructor(options: MemberOptions) {
    const { self, record, memory, heardAt, removals, director, log } = options;
    const { news } = this;
    const member = self.name;
    this.options = options;
    this.shared = new SharedState({
      member,
      record,
      memory,
      heardAt,
      coordination: removals,
      onChange: news.changed.tell,
    });
    news.changed.add(() => this.changed.set(this.changed.value + 1));
    const common = { options, member, news, log, shared: this.shared, isNative: director === undefined };
    this.acting = actingParts(common);
    this.observing = observingParts(common, this.acting);
    followSilenceRules(common, this.observing);
    this.#deciding = decidingParts(common, this.acting, this.observing);
    this.#duties = dutyParts(common, this.acting, this.observing);
  }

  /** The newest version of the entitlement record that any reachable member has seen. */
  newestRecord(signal: AbortSignal): Promise<SeenRecord | undefined> {
    const { peers, standbyHosts } = this.observing;
    return peers.newestSeen(signal, standbyHosts.justLost);
  }

  /** Whether pgcm runs on this standby, reports nothing against its promotion, and no other rehearses better. */
  couldTakeOver(name: string): boolean {
    const { reports = [], spec } = this.shared.coordination ?? {};
    const report = this.shared.report(name);
    return report?.state === 'standby' && report.unfit === undefined && !isOutdone(name, reports, spec);
  }

  async run(signal: AbortSignal): Promise<void> {
    const { clearance, disks, removals } = this.options;
    await clearance?.(signal);
    if (signal.aborted) return;
    await this.#retryUntilDone(
      async (on) => this.shared.recall(on, await this.#duties.lastKnown.recall(on)),
      signal,
    );
    await this.#retryUntilDone(async () => this.acting.orders?.recall(), signal);
    await this.#retryUntilDone(() => this.acting.upgrading.recall(), signal);
    await this.#retryUntilDone(() => disks.finish(), signal);
    await this.observing.sorting?.measure(signal);
    const services = [
      { name: 'taking part in the cluster', run: (on: AbortSignal) => this.#registerAndWatch(on) },
      ...[this.observing, this.acting, this.#duties].flatMap((parts) => parts.services),
      this.#directedLoop(),
    ].filter((service) => service !== undefined);
    const [failure] = await runServices(services, signal);
    await removals.stopIfRemoved(signal);
    if (failure !== undefined) throw failure.error;
  }

  /** The control loop. A director starts and interrupts it. */
  #directedLoop(): Service {
    const { director, server } = this.options;
    const { loop: control, promotion } = this.#deciding;
    const loop: Service = { name: control.name, run: (signal) => this.#runPostgres(control, signal) };
    if (director === undefined) return loop;
    const { observer, logins } = this.observing;
    const parts = {
      loop,
      observer,
      logins,
      server,
      promotion,
      shared: this.shared,
      readers: this.acting.readers,
    };
    return { name: loop.name, run: (signal) => director.run(parts, signal) };
  }

  /**
   * Adds this member to the list of members in etcd, and then watches etcd for changes. Adding fails if another host
   * already uses this member's name. This method then retries until an administrator has renamed one of the two.
   */
  async #registerAndWatch(signal: AbortSignal): Promise<void> {
    const { registration } = this.options;
    const onError = (error: unknown): void => {
      if (!hasCode(error, 'unavailable', 'timed-out') || !this.#belongsToCluster) return;
      this.#startsWithoutEtcd = true;
      this.changed.set(this.changed.value + 1);
    };
    await this.#retryUntilDone((on) => this.options.removals.requireMember(on), signal, onError);
    await this.#retryUntilDone((on) => listMember(this.options, on), signal, onError);
    this.#isListed = true;
    if (!signal.aborted) await Promise.all([this.shared.run(signal), registration.run(signal)]);
  }

  get #belongsToCluster(): boolean {
    return this.shared.seen !== undefined || this.options.director !== undefined;
  }

  /** Retries `work` until it succeeds, or until the signal is aborted. Logs each problem once. */
  async #retryUntilDone(
    work: (signal: AbortSignal) => Promise<void>,
    signal: AbortSignal,
    onError: (error: unknown) => void = () => undefined,
  ): Promise<void> {
    const logged = new LogOnce();
    await retryForever(work, RETRY, signal, (thrown) => {
      const error = describeError(thrown);
      if (logged.isNew('work', error)) this.options.log.error(events.nativeError, { error });
      onError(thrown);
    });
  }

  /**
   * Starts the control loop once the cluster state has been read from etcd. The state shows whether maintenance mode
   * is on. In this mode, the loop must not touch PostgreSQL.
   *
   * A host that already belongs to the cluster starts the loop even if etcd does not answer. This is safe: without
   * etcd, the loop starts PostgreSQL only as a standby.
   */
  async #runPostgres(loop: ControlLoop, signal: AbortSignal): Promise<void> {
    while (!signal.aborted && !this.shared.isComplete && !this.#startsWithoutEtcd) {
      // etcd may fail after it has listed this member, but before it has sent the state.
      if (this.#isListed && this.#belongsToCluster && !this.shared.hearsEtcd) break;
      this.options.onIteration();
      await this.changed.changed(WAIT_INTERVAL, signal);
    }
    await loop.run(signal);
  }
}

import type { Address } from '../../domain/address.js';
import type { ClusterControl, ClusterManager, ViewAttempt } from '../../domain/cluster/cluster.js';
import { describeError, PgcmError } from '../../domain/errors.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import type { Revision } from '../../domain/routing/route.js';
import {
  revisionOf,
  type RouteChange,
  type RouteReading,
  type RouteStore,
  type TopologyOutcome,
} from '../../domain/stores.js';
import type { Limit, Milliseconds } from '../../domain/time.js';
import type { ClusterWatch } from '../observe/cluster-watch.js';
import { PRIMARY_HEAD_START, wantedPrimary, type RouteDecision, type WatchedPromotion } from './decision.js';
import { Latest } from '../../util/tasks/latest.js';
import { LogOnce } from '../../util/tasks/log-once.js';
import { runServices, type Service } from '../../util/tasks/service-group.js';
import { WakeUp } from '../../util/tasks/wake-up.js';
import { formatDuration } from '../../domain/spans.js';
import { monotonic } from '../../util/time/clock.js';
import { runWithDeadline } from '../../util/time/deadline.js';

/**
 * Writes the route (the published address of the primary) to etcd, together with the view on which the route is based.
 * A view is the state of all members, as read from the cluster manager.
 */
export interface RouteWriter {
  write(change: RouteChange, decision: RouteDecision, signal: AbortSignal): Promise<TopologyOutcome>;
  /** Called when the route does not have to be written. The view of the cluster may still have changed. */
  observe(decision: RouteDecision): void;
}

export interface PublisherOptions {
  readonly manager: Pick<ClusterControl, 'localName'> & Partial<Pick<ClusterManager, 'hint' | 'remote'>>;
  readonly cluster: ClusterWatch;
  readonly routes: RouteStore;
  readonly writer: RouteWriter;
  /** Undefined if the views themselves show a promotion on this host at once, or if there is no local PostgreSQL. */
  readonly promotion?: WatchedPromotion | undefined;
  readonly log: Log;
  /** The wait after a failed write to etcd (host-key-update-retry-interval). */
  readonly retryInterval: Milliseconds;
  /** The timeout for one request to etcd. */
  readonly etcdTimeout: Limit;
  /** Called after each attempt to publish, even if the attempt failed. */
  readonly onIteration?: () => void;
}

/** One attempt to get a view of the cluster, together with the route that was known at its start. */
type Look = ViewAttempt & {
  /**
   * The route as it was known when the attempt began. The publisher writes a route based on this view only if the route
   * in etcd has not changed since then. This keeps an outdated view from overwriting a newer route, even if this
   * process was frozen for a long time.
   */
  readonly before: RouteReading | undefined;
};

/**
 * After a promotion, a view may still show the old primary for this long. The store refuses such a view. Only a longer
 * refusal is a problem for the administrator.
 */
const VIEW_MAY_LAG: Milliseconds = 10_000;

/** Writes the address of the primary to etcd. The cluster manager decides which member is the primary. */
export class Publisher implements Service {
  readonly name = 'publisher';
  readonly #options: PublisherOptions;
  readonly #problems = new LogOnce();
  /** Recent values of the route, oldest first. Used to find out which route was known when a view was requested. */
  #readings: readonly { readonly reading: RouteReading; readonly heardAt: Milliseconds }[] = [];
  #publishedAt: Milliseconds | undefined;
  #newest: Look | undefined;
  /** The latest successful attempt to get a view. */
  #seen: Look | undefined;
  readonly #decideAgain = new WakeUp();
  /**
   * Counts two kinds of change: etcd reports a route, or PostgreSQL changes its role. After a failed write to etcd,
   * the publisher waits before it retries. It stops waiting as soon as this counter increases.
   */
  readonly #changeCount = new Latest(0);
  /** True if PostgreSQL has changed its role and the route might not reflect this yet. */
  #isUrgent = false;
  /** Set while the route differs from this process's view. `since` is the time at which it noticed that. */
  #routeMismatch:
    | { readonly name: string; readonly revision: bigint; readonly since: Milliseconds }
    | undefined;
  #localName: string | undefined;
  #loggedPrimary: string | undefined;

  constructor(options: PublisherOptions) {
    this.#options = options;
  }

  /** The published route, as far as this process knows it. */
  get published(): RouteReading | undefined {
    return this.#readings.at(-1)?.reading;
  }

  /** The time (on the monotonic clock) at which this process learned of the published route. */
  get publishedAt(): Milliseconds | undefined {
    return this.#publishedAt;
  }

  /** The name of this node. It is undefined until the first view of the cluster arrives. */
  get localName(): string | undefined {
    return this.#localName;
  }

  /**
   * True if the entitlement record (the list in etcd of who may be promoted) confirms that this node was promoted. The
   * cluster manager might not show this promotion yet.
   */
  get isConfirmed(): boolean {
    return this.#options.promotion?.isConfirmed === true;
  }

  /**
   * Called when a cluster manager is about to promote PostgreSQL on this node.
   * @returns true if there is no entitlement record. The caller must then poll PostgreSQL to notice the promotion.
   */
  expectPromotion(): boolean {
    const hasRecord = this.#options.promotion?.hasRecord === true;
    this.#options.manager.hint?.(hasRecord ? 'move-expected' : 'promotion-expected');
    return !hasRecord;
  }

  /** Called when a cluster manager is about to demote PostgreSQL on this node. */
  expectDemotion(): void {
    if (this.#options.promotion?.hasRecord === true) this.#options.manager.hint?.('move-expected');
  }

  /**
   * Wakes up `#publishForever`, which tries to publish the route from the cached view and then requests a new view.
   * Called in two cases: the role of the local PostgreSQL has changed, or the entitlement record has confirmed this
   * node as the primary.
   */
  hurry(): void {
    this.#isUrgent = true;
    this.#changeCount.set(this.#changeCount.value + 1);
    this.#decideAgain.now();
    // If a view is cached, publishing from it is faster than waiting for a new one. If none is cached,
    // `#publishForever` has nothing to work with, so request a view now.
    if (this.#newest === undefined) this.#options.manager.hint?.('clients-wait');
  }

  async run(signal: AbortSignal): Promise<void> {
    const { routes, cluster, manager } = this.#options;
    const onReading = (reading: RouteReading): void => {
      this.#remember(reading);
      this.#changeCount.set(this.#changeCount.value + 1);
      manager.hint?.('outdated');
    };
    const written = (): Revision | undefined => this.published && revisionOf(this.published);
    const [failure] = await runServices(
      [
        { name: `following ${routes.key}`, run: (on) => routes.follow(onReading, on, written) },
        {
          name: 'following the cluster manager',
          run: (on) => cluster.follow((seen) => this.#onViewAttempt(seen), on),
        },
        { name: 'publishing', run: (on) => this.#publishForever(on) },
      ],
      signal,
    );
    if (failure !== undefined) throw failure.error;
  }

  #onViewAttempt(attempt: ViewAttempt): void {
    const known = this.#readings.findLastIndex(({ heardAt }) => heardAt < attempt.began);
    this.#newest = { ...attempt, before: this.#readings[known]?.reading };
    this.#readings = this.#readings.slice(Math.max(known, 0));
    if (attempt.kind === 'seen') this.#seen = this.#newest;
    this.#decideAgain.now();
  }

  async #publishForever(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      const isUrgent = this.#isUrgent;
      this.#isUrgent = false;
      if (this.#newest !== undefined) {
        const isRight = await this.#decideAndPublish(this.#usable(this.#newest), signal);
        const waitsForRecord = !isRight && this.#options.promotion?.isAboutToBeConfirmed === true;
        if (isUrgent) this.#options.manager.hint?.(isRight || waitsForRecord ? 'outdated' : 'clients-wait');
        if (isUrgent && waitsForRecord) this.#isUrgent = true;
      }
      this.#options.onIteration?.();
      await this.#decideAgain.wait(undefined, signal);
    }
  }

  /**
   * Chooses which view of the cluster to use. Normally, no route is published if the newest attempt to get a view has
   * failed. But if the entitlement record confirms this node's promotion, pgcm already knows the primary. Then it
   * needs only the list of members, and takes that list from the last successful attempt.
   */
  #usable(newest: Look): Look {
    return newest.kind === 'failed' && this.isConfirmed ? (this.#seen ?? newest) : newest;
  }

  /**
   * Finds the primary in the given view, and publishes its address.
   * @returns whether the published route is right, as far as this process knows
   */
  async #decideAndPublish(look: Look, signal: AbortSignal): Promise<boolean> {
    const { writer, manager, retryInterval } = this.#options;
    const { value: changeCount } = this.#changeCount;
    let decision: RouteDecision;
    try {
      decision = await this.#decide(look, signal);
    } catch (error) {
      if (!signal.aborted) this.#warn(events.clusterManagerError, describeError(error));
      return false;
    }
    const { wanted } = decision;
    if (wanted.kind === 'keep') {
      this.#warn(events.clusterManagerError, wanted.why);
      this.#routeMismatch = undefined;
      writer.observe(decision);
      return false;
    }
    this.#logPrimary(wanted.name);
    try {
      const isRight = await this.#publish(wanted, decision, look, signal);
      if (isRight) writer.observe(decision);
      if (this.#problems.settle('publishing')) {
        this.#options.log.info(events.publishRecovered, { node: wanted.name });
      }
      // While clients wait for a route, pgcm polls the cluster manager more often. The hint 'published' ends this fast
      // polling. Skip the hint if the route or PostgreSQL's role has changed during this call, because the route may
      // then need another update.
      if (isRight && this.#changeCount.value === changeCount) manager.hint?.('published');
      return isRight;
    } catch (error) {
      if (signal.aborted) return false;
      this.#warn(events.publishError, describeError(error), { next_try: formatDuration(retryInterval) });
      if (this.#changeCount.value === changeCount) await this.#changeCount.changed(retryInterval, signal);
      manager.hint?.('publishing-failed');
      return false;
    }
  }

  async #decide(look: Look, signal: AbortSignal): Promise<RouteDecision> {
    if (look.kind === 'failed') throw look.error;
    this.#localName ??= await this.#options.manager.localName(signal);
    const { topology } = look.view;
    const early = this.#options.promotion?.wanted(topology, look.began, this.#localName);
    return { topology, wanted: early ?? wantedPrimary(topology, this.#localName, { promotedHere: false }) };
  }

  /** @returns whether the published route now points to the member `name` */
  async #publish(
    { name, early }: { readonly name: string; readonly early: boolean },
    decision: RouteDecision,
    { before, began }: Look,
    signal: AbortSignal,
  ): Promise<boolean> {
    const { cluster, routes, writer, etcdTimeout, log } = this.#options;
    const address = cluster.addressOf(name);
    if (before === undefined) {
      // This process had not read the route yet when it requested this view. So it cannot tell whether the route has
      // changed since then, and a write could overwrite a newer route. Read the route, and wait for the next view.
      await this.#readAgain(before, signal);
      return false;
    }
    if (leadsTo(this.published ?? before, address)) {
      this.#routeMismatch = undefined;
      return true;
    }
    const expected = revisionOf(before);
    const wrongFor = this.#wrongFor(name, expected);
    if (!this.#mayWrite(name, wrongFor)) return false;
    const age = Math.round(monotonic() - began);
    const outcome = await runWithDeadline(`writing ${routes.key}`, etcdTimeout, signal, (on) =>
      writer.write({ address, expected }, decision, on),
    );
    if (outcome.kind === 'refused' && wrongFor >= VIEW_MAY_LAG) {
      throw new PgcmError(
        'conflict',
        `${outcome.why}. If you have restored this cluster to an earlier state, delete the key /pgcm/topology (below etcd-namespace) in etcd`,
      );
    }
    if (outcome.kind !== 'published') {
      await this.#readAgain(before, signal);
      return false;
    }
    const { revision } = outcome;
    this.#rememberUnlessChanged({ kind: 'route', route: { address, revision } }, before);
    log.info(events.etcdUpdate, {
      addr: address,
      node: name,
      revision,
      early,
      look_age: formatDuration(age),
    });
    this.#routeMismatch = undefined;
    return true;
  }

  async #readAgain(before: RouteReading | undefined, signal: AbortSignal): Promise<void> {
    const { routes, etcdTimeout } = this.#options;
    const reading = await runWithDeadline(`reading ${routes.key}`, etcdTimeout, signal, (on) =>
      routes.read(on),
    );
    this.#rememberUnlessChanged(reading, before);
  }

  /**
   * Caches `reading`, but only if the cached route is still `before`. In the meantime, the etcd watch may have put a
   * newer route from another process into the cache. If `reading` replaced that newer route, the cache would stay
   * outdated, because the watch does not report a route a second time.
   */
  #rememberUnlessChanged(reading: RouteReading, before: RouteReading | undefined): void {
    if (this.published === before) this.#remember(reading);
  }

  #remember(reading: RouteReading): void {
    const heardAt = monotonic();
    const { published } = this;
    // A route that this process wrote arrives here twice: after the write, and again from the etcd watch. Set
    // `#publishedAt` only the first time.
    if (published?.kind !== reading.kind || revisionOf(published) !== revisionOf(reading)) {
      this.#publishedAt = heardAt;
    }
    this.#readings = [...this.#readings, { reading, heardAt }];
  }

  /**
   * Whether this process may write the route now. That depends on where `pgcm supervise` runs:
   * - On the primary, it writes immediately.
   * - On another database host, it writes only if the route is still wrong after PRIMARY_HEAD_START.
   * - Outside the database hosts (remote mode), it writes immediately. If several such processes write at the same
   *   time, etcd accepts only the first write.
   */
  #mayWrite(name: string, wrongFor: Milliseconds): boolean {
    const isImmediate = name === this.#localName || this.#options.manager.remote !== undefined;
    return isImmediate || wrongFor >= PRIMARY_HEAD_START;
  }

  /** For how long this process has wanted to replace this revision of the route with the member `name`. */
  #wrongFor(name: string, revision: bigint): Milliseconds {
    const now = monotonic();
    if (this.#routeMismatch?.name !== name || this.#routeMismatch.revision !== revision) {
      this.#routeMismatch = { name, revision, since: now };
    }
    return now - this.#routeMismatch.since;
  }

  #logPrimary(name: string): void {
    if (this.#loggedPrimary === name) return;
    this.#options.log.info(events.nodeChange, { node: name, previous: this.#loggedPrimary });
    this.#loggedPrimary = name;
  }

  #warn(
    event: typeof events.clusterManagerError | typeof events.publishError,
    error: string,
    more: { readonly next_try?: string } = {},
  ): void {
    if (!this.#problems.isNew('publishing', error)) return;
    const kept = this.published?.kind === 'route' ? this.published.route.address : undefined;
    const text = 'pgcm could not update the published address of the primary';
    this.#options.log.warn(event, { error, route_kept: kept, ...more }, text);
  }
}

/**
 * Whether the published route has this address. Always returns false if etcd has just been restored from a backup. A
 * restored route may point to an old primary, so the proxies wait until the route is written again. Returning false
 * makes the caller write it.
 */
function leadsTo(reading: RouteReading, address: Address): boolean {
  return reading.kind === 'route' && reading.route.address === address && reading.restored !== true;
}

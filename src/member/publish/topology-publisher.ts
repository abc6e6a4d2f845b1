import type { Topology } from '../../domain/cluster/topology.js';
import { describeError } from '../../domain/errors.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import type { Postgres } from '../../domain/postgres.js';
import type { RouteChange, RouteStore, TopologyOutcome, TopologyStore } from '../../domain/stores.js';
import type { PublishedTopology } from '../../domain/cluster/published-topology.js';
import type { Limit, Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import { runWithDeadline } from '../../util/time/deadline.js';
import { LogOnce } from '../../util/tasks/log-once.js';
import { runServices, type Service } from '../../util/tasks/service-group.js';
import { WakeUp } from '../../util/tasks/wake-up.js';
import type { ClusterWatch } from '../observe/cluster-watch.js';
import { PRIMARY_HEAD_START, type RouteDecision, type WantedRoute } from './decision.js';
import type { RouteWriter } from './publisher.js';
import { compareTopologies, correctedLoss, viewOf } from './topology-view.js';

export interface TopologyPublisherOptions {
  readonly topologies: TopologyStore;
  readonly routes: Pick<RouteStore, 'publish'>;
  readonly cluster: Pick<ClusterWatch, 'known'>;
  readonly postgres: Pick<Postgres, 'senders' | 'inspect'>;
  readonly localName: (signal: AbortSignal) => Promise<string>;
  /** True in remote mode, where this process handles requests for all members instead of just one. */
  readonly isRemote?: boolean;
  /** PostgreSQL on this node. The timeline is only set while this PostgreSQL is the primary. */
  readonly local: { readonly systemIdentifier: string | undefined; readonly timeline: number | undefined };
  readonly log: Log;
  /** The timeout for one request to etcd. */
  readonly etcdTimeout: Limit;
}

/**
 * A new primary can publish its address before the cluster manager reports the promotion. The other nodes wait this
 * long for that report. Without a report by then, they mark the new primary as lost.
 */
const NEW_PRIMARY_WAIT: Milliseconds = 30_000;

/** The minimum time between two writes to etcd when only the replication lag has changed. */
const LAG_INTERVAL: Milliseconds = 10_000;

/** In remote mode (`isRemote`), a member must stay in a new state for this long before the state is published. */
const SETTLED_AFTER: Milliseconds = 1_500;

/**
 * Writes the view of the cluster (the topology: each member's role, address and lag) to etcd after each change.
 * Normally, `pgcm supervise` on the primary does this. The other nodes step in only if the topology in etcd has been
 * wrong about the primary for some time. In remote mode (`isRemote`), every `pgcm supervise` publishes the view.
 *
 * When the route (the address of the primary) changes, `write` stores the route and the view in one etcd transaction.
 * When only the view changes, a background loop writes it. `write` bypasses that loop, so a new route never has to
 * wait for other writes.
 */
export class TopologyPublisher implements Service, RouteWriter {
  readonly name = 'topology';
  readonly #options: TopologyPublisherOptions;
  readonly #wakeUp = new WakeUp();
  readonly #problems = new LogOnce();
  /** The newest cluster state from `observe` that still has to be published. */
  #decision: RouteDecision | undefined;
  /** True if the primary on this node has died, and the loss has not been published yet. */
  #isLost = false;
  #published: PublishedTopology | undefined;
  #isPublishedKnown = false;
  #differsSince: Milliseconds | undefined;
  /** The last primary that the cluster manager showed. */
  #lastPrimary: string | undefined;
  #writtenAt: Milliseconds = 0;
  /** The time at which this process first saw that the member states in etcd were stale. Used only in remote mode. */
  #membersDifferSince: Milliseconds | undefined;
  /** The time at which this process last tried to correct the member states in etcd. */
  #membersWrittenAt: Milliseconds = -Infinity;

  constructor(options: TopologyPublisherOptions) {
    this.#options = options;
  }

  observe(decision: RouteDecision): void {
    this.#decision = decision;
    this.#wakeUp.now();
  }

  /** Writes a new route. Also writes the view of the cluster, if the system identifier and the timeline are known. */
  async write(
    change: RouteChange,
    { topology, wanted }: RouteDecision,
    signal: AbortSignal,
  ): Promise<TopologyOutcome> {
    const { topologies, routes, log } = this.#options;
    const view = await this.#view(topology, wanted, [], signal);
    if (view === undefined) return await routes.publish(change.address, change.expected, signal);
    const outcome = await topologies.publish(view, change, signal);
    if (outcome.kind === 'published') this.#written(view, log);
    return outcome;
  }

  /** Called when the primary on this node can no longer be reached. The cluster manager notices this later. */
  onLost(): void {
    this.#isLost = true;
    this.#wakeUp.now();
  }

  async run(signal: AbortSignal): Promise<void> {
    const { topologies } = this.#options;
    const onTopology = (topology: PublishedTopology | undefined): void => {
      this.#published = topology;
      this.#isPublishedKnown = true;
    };
    const [failure] = await runServices(
      [
        { name: 'following the topology', run: (on) => topologies.follow(onTopology, on) },
        { name: 'publishing the topology', run: (on) => this.#publishForever(on) },
      ],
      signal,
    );
    if (failure !== undefined) throw failure.error;
  }

  async #publishForever(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      if (this.#isLost) {
        this.#isLost = false;
        await this.#attempt(() => this.#publishLoss(signal), signal);
      }
      const decision = this.#decision;
      this.#decision = undefined;
      if (decision !== undefined) await this.#attempt(() => this.#publishView(decision, signal), signal);
      await this.#wakeUp.wait(undefined, signal);
    }
  }

  /** Calls `publish`, and logs any new problem. `publish` returns an error message, or undefined if all is well. */
  async #attempt(publish: () => Promise<string | undefined>, signal: AbortSignal): Promise<void> {
    const error = await publish().catch(describeError);
    if (error === undefined) this.#problems.settle('topology');
    else if (!signal.aborted && this.#problems.isNew('topology', error)) {
      this.#options.log.warn(events.publishError, { error }, 'the topology in etcd is not up to date');
    }
  }

  async #publishView({ topology, wanted }: RouteDecision, signal: AbortSignal): Promise<string | undefined> {
    const { localName, isRemote = false, postgres, log } = this.#options;
    if (!this.#isPublishedKnown || !topology.quorum) return undefined;
    const local = await localName(signal);
    if (wanted.kind === 'primary') this.#lastPrimary = wanted.name;
    const isHere = wanted.kind === 'primary' && wanted.name === local;
    const isOurs = isHere || (isRemote && wanted.kind === 'primary');
    const correction = wanted.kind === 'keep' ? correctedLoss(this.#published, topology) : undefined;
    if (!isOurs && !this.#differsForLong(wanted, correction !== undefined)) return undefined;
    if (correction !== undefined) return this.#publish(correction, log, signal);
    const senders = isHere ? await postgres.senders(signal) : [];
    const view = await this.#view(topology, wanted, senders, signal);
    if (view === undefined) return undefined;
    const what = compareTopologies(view, this.#published);
    if (what === 'none') {
      this.#membersDifferSince = undefined;
      return undefined;
    }
    if (what === 'lag' && monotonic() - this.#writtenAt < LAG_INTERVAL) return undefined;
    if (isRemote && isSamePrimary(view, this.#published) && !this.#isSettled()) return undefined;
    return this.#publish(view, what === 'more' ? log : undefined, signal);
  }

  /** Publishes that the primary is lost, if the published primary is on this node. */
  async #publishLoss(signal: AbortSignal): Promise<string | undefined> {
    const { localName, log } = this.#options;
    const published = this.#published;
    if (published?.primary.state !== 'up') return undefined;
    if (published.primary.name !== (await localName(signal))) return undefined;
    const primary = { ...published.primary, state: 'lost' as const, since: new Date().toISOString() };
    return this.#publish({ ...published, primary }, log, signal);
  }

  /**
   * Debounces changes of member states in remote mode. Without the two delays below, the `pgcm supervise` processes
   * would keep overwriting each other's views. Returns true if both conditions hold:
   * - The change has lasted for SETTLED_AFTER. This gives the other processes time to notice the change too.
   * - LAG_INTERVAL has passed since this process last wrote such a change. A process that cannot reach a member may
   *   disagree with the others for a long time. This delay limits how often that process writes.
   */
  #isSettled(): boolean {
    const now = monotonic();
    this.#membersDifferSince ??= now;
    if (now - this.#membersDifferSince < SETTLED_AFTER || now - this.#membersWrittenAt < LAG_INTERVAL)
      return false;
    this.#membersWrittenAt = now;
    return true;
  }

  async #publish(
    view: PublishedTopology,
    log: Log | undefined,
    signal: AbortSignal,
  ): Promise<string | undefined> {
    const { topologies, etcdTimeout } = this.#options;
    const outcome = await runWithDeadline('writing the topology', etcdTimeout, signal, (on) =>
      topologies.publish(view, undefined, on),
    );
    if (outcome.kind === 'published') this.#written(view, log);
    return outcome.kind === 'refused' ? outcome.why : undefined;
  }

  /**
   * Whether the topology in etcd has been wrong about the primary for so long that this process has to step in.
   * Normally, `pgcm supervise` on the primary corrects the topology first.
   */
  #differsForLong(wanted: WantedRoute, needsCorrection: boolean): boolean {
    const published = this.#published?.primary;
    const name = wanted.kind === 'primary' ? wanted.name : undefined;
    const right =
      name === undefined ? published?.state !== 'up' : published?.state === 'up' && published.name === name;
    if (right && !needsCorrection) {
      this.#differsSince = undefined;
      return false;
    }
    this.#differsSince ??= monotonic();
    const isNew = !needsCorrection && name === undefined && published?.name !== this.#lastPrimary;
    return monotonic() - this.#differsSince >= (isNew ? NEW_PRIMARY_WAIT : PRIMARY_HEAD_START);
  }

  /** The view to publish. Undefined if the system identifier or the timeline is not known. */
  async #view(
    topology: Topology,
    wanted: WantedRoute,
    senders: Parameters<typeof viewOf>[0]['senders'],
    signal: AbortSignal,
  ): Promise<PublishedTopology | undefined> {
    const { local, cluster } = this.#options;
    const systemIdentifier =
      topology.data?.systemIdentifier ?? local.systemIdentifier ?? this.#published?.systemIdentifier;
    // `topology` comes from the cluster manager. If `wanted.early` is set, the cluster manager might not know of the
    // promotion yet. In that case, ignore the timeline in `topology`, because it may be the old one.
    const isEarly = wanted.kind === 'primary' && wanted.early;
    const seen = isEarly ? undefined : topology.data?.timeline;
    const timeline = seen ?? (await this.#timeline(wanted, signal));
    if (systemIdentifier === undefined || timeline === undefined) return undefined;
    return viewOf({
      systemIdentifier,
      timeline,
      topology,
      primary: wanted.kind === 'primary' ? wanted.name : undefined,
      addressOf: (member) => cluster.known(member),
      senders,
      previous: this.#published,
      now: new Date().toISOString(),
    });
  }

  /**
   * The timeline of the primary. If the primary is on another node, this is the timeline of the WAL that the local
   * standby receives.
   */
  async #timeline(wanted: WantedRoute, signal: AbortSignal): Promise<number | undefined> {
    const { localName, local, postgres } = this.#options;
    // While there is no primary, keep the published timeline.
    if (wanted.kind === 'keep') return this.#published?.timeline;
    if (wanted.name === (await localName(signal))) return local.timeline;
    const found = await postgres.inspect(signal).catch(() => undefined);
    return found?.receiving === true ? found.timeline : undefined;
  }

  #written(view: PublishedTopology, log: Log | undefined): void {
    this.#published = view;
    this.#writtenAt = monotonic();
    this.#differsSince = undefined;
    log?.info(events.topologyUpdate, {
      primary: view.primary.name,
      state: view.primary.state,
      timeline: view.timeline,
    });
  }
}

function isSamePrimary(one: PublishedTopology, other: PublishedTopology | undefined): boolean {
  const { state, name } = one.primary;
  return other?.primary.state === state && other.primary.name === name && other.timeline === one.timeline;
}

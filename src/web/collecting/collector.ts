import { ask, valueOf, type Timeouts } from '../../checks/observe.js';
import { clusterStatus, type StatusSources, type ClusterStatus } from '../../checks/status.js';
import type { CoordinationStore } from '../../domain/cluster/coordination.js';
import { isReportedUp } from '../../domain/cluster/published-topology.js';
import type { NodeApi } from '../../domain/cluster/node-api.js';
import type { Journal } from '../../domain/operations/operation.js';
import type {
  FoundLock,
  HistoryFeed,
  HistoryListing,
  HistoryStore,
  LockView,
  PauseRequests,
  ProxyRegistry,
  RouteStore,
  TopologyStore,
} from '../../domain/stores.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import { sleep, untilAborted } from '../../util/time/deadline.js';
import type { Service } from '../../util/tasks/service-group.js';
import { WakeUp } from '../../util/tasks/wake-up.js';
import type { PageView } from '../view.js';
import { composeView, type CheckedStatus } from './compose.js';
import { MOST_EVENTS } from './events.js';
import { makesClientsWait, type Live } from './live.js';
import { gistOf, withNews } from './news.js';
import { SwitchoverTrack } from './switchover-track.js';
import { WaitTrack } from './wait-track.js';

export interface CollectorSources extends Omit<StatusSources, 'apis'> {
  /** @param live its list of members says when to look for the endpoints again */
  readonly apis: (live: Live, signal: AbortSignal) => Promise<readonly NodeApi[]>;
  readonly routes: Pick<RouteStore, 'read' | 'follow'>;
  readonly topology: Pick<TopologyStore, 'read' | 'follow'>;
  readonly coordination: Pick<CoordinationStore, 'read' | 'follow'>;
  readonly proxies: Pick<ProxyRegistry, 'list' | 'seen' | 'follow'>;
  readonly requests: Pick<PauseRequests, 'read' | 'follow'>;
  readonly lockView: Pick<LockView, 'owner'>;
  readonly followLock: (onLock: (lock: FoundLock | undefined) => void, signal: AbortSignal) => Promise<void>;
  readonly history: Pick<HistoryStore, 'list'> & HistoryFeed;
  readonly journal: Pick<Journal, 'entries'>;
}

export interface CollectorPace {
  /** The shortest and the longest time between two rounds of checks. A change in etcd brings the next round forward. */
  readonly gap: Milliseconds;
  readonly interval: Milliseconds;
  /** While clients wait, the members have better things to do. The checks then wait too, but at most this long. */
  readonly patience: Milliseconds;
  /** The shortest time between two views. */
  readonly frame: Milliseconds;
}

const PACE: CollectorPace = { gap: 1_000, interval: 3_000, patience: 3_000, frame: 200 };

export interface CollectorOptions {
  readonly sources: CollectorSources;
  readonly timeouts: Timeouts;
  readonly host: string;
  readonly onView?: (view: PageView) => void;
  readonly onStatus?: (status: ClusterStatus) => void;
  readonly pace?: CollectorPace;
}

/** When a check began, and what the watches knew then. */
interface CheckStart {
  readonly at: Milliseconds;
  readonly gist: string;
}

/** Makes the views of the web page: from watches on etcd, and from the checks of `pgcm status`. */
export class Collector {
  readonly #options: CollectorOptions;
  readonly #pace: CollectorPace;
  readonly #switchover = new SwitchoverTrack();
  readonly #waits = new WaitTrack();
  readonly #checkNow = new WakeUp();
  readonly #drawNow = new WakeUp();
  #live: Live = {};
  #checked: (CheckedStatus & { readonly at: Milliseconds; readonly start: CheckStart }) | undefined;
  /** The last primary that was lost outside a switchover, and until when there was none. */
  #loss: { readonly name: string; readonly until: Milliseconds } | undefined;
  #history: { readonly listing: HistoryListing; readonly revision: bigint } | undefined;

  constructor(options: CollectorOptions) {
    this.#options = options;
    this.#pace = options.pace ?? PACE;
  }

  get live(): Live {
    return this.#live;
  }

  get services(): readonly Service[] {
    const { routes, topology, coordination, proxies, requests, followLock } = this.#options.sources;
    const watch = <K extends keyof Live>(
      name: K,
      follow: (onValue: (value: Live[K]) => void, signal: AbortSignal) => Promise<void>,
    ): Service => ({ name, run: (signal) => follow((value) => this.#see(name, value), signal) });
    return [
      watch('route', (onValue, signal) => routes.follow(onValue, signal)),
      watch('topology', (onValue, signal) => topology.follow(onValue, signal)),
      watch('coordination', (onValue, signal) => coordination.follow(onValue, signal)),
      watch('proxies', (onValue, signal) => proxies.follow(onValue, signal)),
      watch('request', (onValue, signal) => requests.follow(onValue, signal)),
      watch('lock', followLock),
      { name: 'checks', run: (signal) => this.#checkForever(signal) },
      { name: 'views', run: (signal) => this.#drawForever(signal) },
    ];
  }

  #see<K extends keyof Live>(name: K, value: Live[K]): void {
    this.#live = { ...this.#live, [name]: value };
    const now = Date.now();
    this.#switchover.see(this.#live, now);
    if (name === 'topology' || name === 'coordination') this.#seeLoss();
    if (name === 'proxies') this.#waits.see(this.#live.proxies?.proxies ?? [], now);
    else this.#checkNow.now();
    this.#drawNow.now();
  }

  #seeLoss(): void {
    const { topology, request, coordination } = this.#live;
    // If only pgcm on the primary is silent, or has just started, its PostgreSQL may still serve.
    const state = coordination?.reports.find(({ name }) => name === topology?.primary.name)?.state;
    const mayServe = isReportedUp(topology) || state === 'unknown' || request?.phase === 'pause';
    if (topology?.primary.state === 'lost' && !mayServe)
      this.#loss = { name: topology.primary.name, until: Infinity };
    else if (this.#loss?.until === Infinity) this.#loss = { ...this.#loss, until: monotonic() };
  }

  async #checkForever(signal: AbortSignal): Promise<void> {
    const { gap, interval, patience, frame } = this.#pace;
    while (!signal.aborted) {
      this.#checkNow.clear();
      const start = { at: monotonic(), gist: gistOf(this.#live) };
      this.#checked = { ...(await this.#check(signal)), at: monotonic(), start };
      this.#options.onStatus?.(this.#checked.status);
      this.#drawNow.now();
      await sleep(gap, signal);
      await this.#checkNow.wait(interval - gap, signal);
      const until = monotonic() + patience;
      while (this.#clientsWait() && monotonic() < until) {
        if ((await sleep(frame, signal)) === 'aborted') return;
      }
    }
  }

  #clientsWait(): boolean {
    const { request, topology, proxies } = this.#live;
    return (
      request?.phase === 'pause' ||
      topology?.primary.state === 'lost' ||
      (proxies?.proxies.some(makesClientsWait) ?? false)
    );
  }

  async #check(signal: AbortSignal): Promise<CheckedStatus> {
    const { sources, timeouts } = this.#options;
    const all: StatusSources = {
      ...sources,
      apis: await sources.apis(this.#live, signal),
      proxies: {
        seen: (on) => sources.proxies.seen(on),
        // The watch spares etcd a large read. But it stays silent if etcd is lost, so a small read must work too.
        list: async (on) => {
          await sources.routes.read(on);
          return this.#live.proxies ?? (await sources.proxies.list(on));
        },
      },
      history: { list: (on) => this.#listHistory(on) },
    };
    // An etcd role from an earlier release cannot read the journal.
    const journal = ask((on) => sources.journal.entries(on), 'etcd', timeouts.etcd, signal).then(valueOf);
    const [status, entries] = await Promise.all([
      clusterStatus({ ...all, entries: journal }, timeouts, () => new Date(), signal),
      journal,
    ]);
    const reports = this.#history?.listing.reports.slice(0, MOST_EVENTS) ?? [];
    return { status, reports, entries: entries ?? this.#checked?.entries ?? [] };
  }

  /** The reports are large, so they are read again only if there is a new one. */
  async #listHistory(signal: AbortSignal): Promise<HistoryListing> {
    const { history } = this.#options.sources;
    const known = this.#history;
    const { reports, revision } = await history.since(known?.revision, signal);
    const listing = known === undefined || reports.length > 0 ? await history.list(signal) : known.listing;
    this.#history = { listing, revision };
    return listing;
  }

  async #drawForever(signal: AbortSignal): Promise<void> {
    const { host, onView } = this.#options;
    if (onView === undefined) return untilAborted(signal);
    while (!signal.aborted) {
      const [checked, now] = [this.#checked, Date.now()];
      const switchover = this.#switchover.view(checked?.reports ?? [], now);
      if (checked !== undefined) {
        const checkAge = Math.round(monotonic() - checked.at);
        const isOutdated = gistOf(this.#live) !== checked.start.gist;
        if (isOutdated) this.#checkNow.now();
        const lost = this.#loss && this.#loss.until >= checked.start.at ? this.#loss.name : undefined;
        const status = withNews(checked.status, this.#live, isOutdated, lost);
        onView(
          composeView({ ...checked, status }, this.#live, {
            host,
            now,
            checkAge,
            switchover,
            waits: this.#waits.samples,
          }),
        );
      }
      await sleep(this.#pace.frame, signal);
      // The bar of a running step grows without any news from etcd.
      if (switchover?.level !== 'busy') await this.#drawNow.wait(this.#pace.gap, signal);
    }
  }
}

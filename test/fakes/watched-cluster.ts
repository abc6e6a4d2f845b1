import type { Coordination } from '../../src/domain/cluster/coordination.js';
import { PgcmError } from '../../src/domain/errors.js';
import type { NodeInspection } from '../../src/domain/checks/inspection.js';
import type { NodeApi } from '../../src/domain/cluster/node-api.js';
import type { JournalEntry } from '../../src/domain/operations/operation.js';
import type { PublishedTopology } from '../../src/domain/cluster/published-topology.js';
import { EMPTY_SPEC, withMember } from '../../src/domain/operations/spec.js';
import type { FoundLock, ProxyListing, RouteReading } from '../../src/domain/stores.js';
import type { PauseRequest, ProxyState, SwitchoverReport } from '../../src/domain/cluster/switchover.js';
import type { Topology } from '../../src/domain/cluster/topology.js';
import { runServices } from '../../src/util/tasks/service-group.js';
import { Collector, type CollectorSources, type CollectorPace } from '../../src/web/collecting/collector.js';
import type { PageView } from '../../src/web/view.js';
import { Followers } from './followers.js';
import { proxyOf } from './proxies.js';

/** One key in etcd. */
class Key<T> {
  readonly #followers = new Followers<T>();
  readonly #cluster: WatchedCluster;
  value: T;

  constructor(cluster: WatchedCluster, value: T) {
    this.#cluster = cluster;
    this.value = value;
  }

  set(value: T): void {
    this.value = value;
    this.#followers.tell(value);
  }

  readonly read = (): Promise<T> => this.#cluster.answer(this.value);

  readonly follow = (onValue: (value: T) => void, signal: AbortSignal): Promise<void> =>
    this.#followers.follow(this.value, onValue, signal);
}

const QUICK: CollectorPace = { gap: 20, interval: 100, patience: 0, frame: 10 };
const RUN = '5e1f0c1a-run';

/** A made-up cluster behind the real collector of the web page. At first it is healthy, with the first name as primary. */
export class WatchedCluster {
  readonly names: readonly string[];
  readonly route = new Key<RouteReading>(this, { kind: 'missing', revision: 0n });
  readonly topology = new Key<PublishedTopology | undefined>(this, undefined);
  readonly proxies = new Key<ProxyListing>(this, { proxies: [], problems: [] });
  readonly lock = new Key<FoundLock | undefined>(this, undefined);
  readonly request = new Key<PauseRequest | undefined>(this, undefined);
  readonly coordination: Key<Coordination>;
  reports: readonly SwitchoverReport[] = [];
  entries: readonly JournalEntry[] = [];
  isEtcdDown = false;
  inspections = 0;
  view: PageView | undefined;
  #primary = '';
  #down = '';
  #revision = 0n;
  readonly #stop = new AbortController();
  #running: Promise<unknown> = Promise.resolve();

  constructor(names: readonly string[] = ['pg01', 'pg02', 'pg03'], proxies = ['app01', 'app02']) {
    this.names = names;
    const spec = names.reduce((one, name, i) => withMember(one, name, { zone: `fra-${i + 1}` }), EMPTY_SPEC);
    this.coordination = new Key<Coordination>(this, {
      members: [],
      reports: [],
      moves: [],
      maintenance: false,
      spec,
    });
    this.proxies.set({ proxies: proxies.map((id) => proxyOf(id)), problems: [] });
    this.promote(names[0] ?? '');
  }

  start(pace: Partial<CollectorPace> = {}): this {
    const collector = new Collector({
      ...{ sources: this.#sources(), timeouts: { etcd: 60_000, inspection: 60_000 }, host: 'pg03' },
      onView: (view) => (this.view = view),
      pace: { ...QUICK, ...pace },
    });
    this.#running = runServices(collector.services, this.#stop.signal).then(([failure]) => {
      if (failure !== undefined) throw failure.error;
    });
    return this;
  }

  async stop(): Promise<void> {
    this.#stop.abort();
    await this.#running;
  }

  answer<T>(value: T): Promise<T> {
    return this.isEtcdDown
      ? Promise.reject(new PgcmError('unavailable', 'no connection'))
      : Promise.resolve(value);
  }

  changeProxies(change: (proxy: ProxyState, i: number) => Partial<ProxyState>): void {
    const proxies = this.proxies.value.proxies.map((proxy, i) => ({ ...proxy, ...change(proxy, i) }));
    this.proxies.set({ proxies, problems: [] });
  }

  promote(name: string): void {
    this.#primary = name;
    this.#revision += 1n;
    const route = { address: this.#addressOf(name), revision: this.#revision };
    this.route.set({ kind: 'route', route } as RouteReading);
    this.#publish('up');
    this.changeProxies(() => ({ route: { ...route, appliedAt: '2026-01-01T00:00:00Z' } }));
  }

  losePrimary(): void {
    this.#down = this.#primary;
    this.#publish('lost');
    const hold = { kind: 'held', why: `${this.#addressOf(this.#down)} does not answer` } as const;
    this.changeProxies((_, i) => ({ hold, clientsWaiting: 12 + (i % 7) }));
  }

  /** @returns the id of the switchover */
  takeLock(): string {
    const holder = { id: RUN, host: 'app01', pid: 7, since: new Date().toISOString() };
    this.lock.set({ holder, revision: 987_654n, key: '/master/1' });
    return RUN;
  }

  ask(phase: PauseRequest['phase']): void {
    this.request.set({
      id: RUN,
      phase,
      release: undefined,
      next: undefined,
      duration: 25_000,
      timeout: 5_000,
    });
  }

  pauseProxies(clientsWaiting: number): void {
    this.changeProxies(() => ({ pause: { kind: 'paused', request: RUN }, clientsWaiting }));
  }

  resumeProxies(): void {
    this.changeProxies(() => ({ pause: { kind: 'running' }, hold: { kind: 'none' }, clientsWaiting: 0 }));
  }

  unlock(): void {
    this.request.set(undefined);
    this.lock.set(undefined);
  }

  #addressOf(name: string): string {
    return `10.77.0.${11 + this.names.indexOf(name)}`;
  }

  #publish(state: 'up' | 'lost'): void {
    this.topology.set({
      ...{ systemIdentifier: '7', timeline: Number(this.#revision) },
      members: this.#members().map((one) => ({
        ...one,
        address: this.#addressOf(one.name),
        up: one.online,
        lag: 0,
      })),
      primary: { state, name: this.#primary, since: new Date().toISOString() },
    });
  }

  #members(): Topology['members'] {
    const sync = this.names.find((name) => name !== this.#primary && name !== this.#down);
    return this.names.map((name) => ({
      name,
      role: name === this.#down ? 'stopped' : name === this.#primary ? 'primary' : 'standby',
      syncState: name === sync ? 'sync' : 'async',
      online: name !== this.#down,
      unclean: false,
    }));
  }

  #inspect(node: string): Promise<NodeInspection> {
    this.inspections += 1;
    if (node === this.#down) return Promise.reject(new PgcmError('unavailable', 'no connection'));
    const [members, isLost, inRecovery] = [
      this.#members(),
      this.#down === this.#primary,
      node !== this.#primary,
    ];
    const primary = isLost
      ? ({ kind: 'none', why: 'the primary does not answer' } as const)
      : ({ kind: 'one', name: this.#primary } as const);
    const senders = members
      .filter(({ role }) => role === 'standby' && !inRecovery)
      .map(({ name, syncState }, i) => ({
        ...{ name, address: this.#addressOf(name), state: 'streaming', lag: i * 49_152, stale: undefined },
        syncState: syncState === 'sync' ? syncState : ('async' as const),
      }));
    return Promise.resolve({
      ...{ node, proxy: '', bouncers: [], problems: [] },
      manager: { topology: { quorum: true, primary, members }, obstacles: [], moves: [] },
      postgres: {
        ...{ systemIdentifier: '7', timeline: Number(this.#revision), transactions: [] },
        ...{ inRecovery, receiving: inRecovery && !isLost, senders },
      },
    });
  }

  #sources(): CollectorSources {
    const apis = this.names.map((name) => ({ endpoint: `${name}:8080`, inspect: () => this.#inspect(name) }));
    const { route: routes, topology, coordination, request: requests, proxies, lock } = this;
    return {
      ...{
        routes,
        topology,
        coordination,
        requests,
        lockView: { owner: lock.read },
        followLock: lock.follow,
      },
      apis: () => Promise.resolve(apis as unknown as readonly NodeApi[]),
      proxies: { list: proxies.read, follow: proxies.follow, seen: () => this.answer([]) },
      journal: { entries: () => this.answer(this.entries) },
      history: {
        list: () => this.answer({ reports: this.reports, problems: [] }),
        since: (after = 0n) =>
          this.answer({
            reports: this.reports.slice(0, this.reports.length - Number(after)),
            revision: BigInt(this.reports.length),
          }),
      },
    };
  }
}

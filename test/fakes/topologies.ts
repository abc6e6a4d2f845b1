import { refusalToPublish } from '../../src/domain/cluster/publishing.js';
import type { RouteChange, TopologyOutcome, TopologyStore } from '../../src/domain/stores.js';
import type { PublishedTopology } from '../../src/domain/cluster/published-topology.js';
import { Followers } from './followers.js';
import type { FakeRoutes } from './routes.js';
import { topology as record } from '../../src/adapters/etcd/stores/cluster/topology-store.js';
import { asStored } from './stored.js';

/** A topology (the published state of all members) with default values. `parts` replaces some of these values. */
export function topologyOf(primary = 'pg01', parts: Partial<PublishedTopology> = {}): PublishedTopology {
  const names = ['pg01', 'pg02', 'pg03'] as const;
  const sync = names.find((name) => name !== primary);
  return {
    systemIdentifier: '7318294650912345678',
    timeline: 1,
    members: names.map((name) => ({
      name,
      address: `10.77.0.1${name.slice(-1)}`,
      role: name === primary ? 'primary' : 'standby',
      syncState: name === primary ? 'unknown' : name === sync ? 'sync' : 'async',
      lag: name === primary ? undefined : 0,
      up: true,
    })),
    primary: { state: 'up', name: primary, since: '2026-01-01T00:00:00Z' },
    ...parts,
  };
}

/**
 * Keeps the published topology in memory, not in etcd. If the caller passes a `route` (the primary's address),
 * publish() also writes that route to FakeRoutes.
 */
export class FakeTopologies implements TopologyStore {
  current: PublishedTopology | undefined;
  /** If this is set, reads and writes fail with this error. */
  failure: Error | undefined;
  readonly #routes: FakeRoutes;
  readonly #followers = new Followers<PublishedTopology | undefined>();
  #revision = 1_000n;

  constructor(routes: FakeRoutes) {
    this.#routes = routes;
  }

  /** Simulates another process writing or deleting the topology. */
  put(topology: PublishedTopology | undefined): void {
    if (topology === undefined && this.current === undefined) return;
    this.current = topology && asStored(record, topology);
    this.#followers.tell(this.current);
  }

  read(): Promise<PublishedTopology | undefined> {
    return this.failure === undefined ? Promise.resolve(this.current) : Promise.reject(this.failure);
  }

  follow(onTopology: (topology: PublishedTopology | undefined) => void, signal: AbortSignal): Promise<void> {
    return this.#followers.follow(this.current, onTopology, signal);
  }

  async publish(next: PublishedTopology, route: RouteChange | undefined): Promise<TopologyOutcome> {
    if (this.failure !== undefined) throw this.failure;
    const why = refusalToPublish(next, this.current);
    if (why !== undefined) return { kind: 'refused', why };
    let revision = (this.#revision += 1n);
    if (route !== undefined) {
      const outcome = await this.#routes.publish(route.address, route.expected);
      if (outcome.kind === 'changed') return outcome;
      revision = outcome.revision;
    }
    this.put(next);
    return { kind: 'published', revision };
  }
}

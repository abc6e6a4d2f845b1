import type { Address } from '../../src/domain/address.js';
import { nextHealth } from '../../src/domain/replication/replica-health.js';
import { routeView, type ReplicaFallback, type RouteView } from '../../src/domain/routing/route-view.js';
import type { PublishedTopology } from '../../src/domain/cluster/published-topology.js';

/** Returns the variables for the proxy's config templates, with `host` as the address of the primary. */
export function viewAt(
  host: string,
  topology?: PublishedTopology,
  fallback: ReplicaFallback = 'none',
): RouteView {
  const health = topology === undefined ? new Map() : nextHealth(topology, new Map(), 16 * 1_024 ** 2, 0);
  return routeView(host as Address, topology, health, fallback);
}

/**
 * Provides the variables for the proxy's config templates. Tests can change `topology` and `fallback`. `fallback` says
 * where read-only clients are sent while no standby is healthy.
 */
export class FakeViews {
  topology: PublishedTopology | undefined;
  fallback: ReplicaFallback = 'none';

  of(host: Address): RouteView {
    return viewAt(host, this.topology, this.fallback);
  }
}

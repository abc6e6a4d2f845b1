import type { Coordination } from '../../domain/cluster/coordination.js';
import type { PublishedTopology } from '../../domain/cluster/published-topology.js';
import type { FoundLock, ProxyListing, RouteReading } from '../../domain/stores.js';
import type { PauseRequest, ProxyState } from '../../domain/cluster/switchover.js';

/** What watches on etcd have reported. It is newer than the last checks. */
export interface Live {
  readonly route?: RouteReading;
  readonly topology?: PublishedTopology | undefined;
  readonly coordination?: Coordination;
  readonly proxies?: ProxyListing;
  readonly lock?: FoundLock | undefined;
  readonly request?: PauseRequest | undefined;
}

export function makesClientsWait({ pause, hold }: ProxyState): boolean {
  return pause.kind === 'paused' || hold.kind === 'held';
}

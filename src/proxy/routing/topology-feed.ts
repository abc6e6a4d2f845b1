import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import { refusalToPublish } from '../../domain/cluster/publishing.js';
import type { TopologyStore } from '../../domain/stores.js';
import type { PublishedTopology } from '../../domain/cluster/published-topology.js';
import { Latest } from '../../util/tasks/latest.js';
import type { Service } from '../../util/tasks/service-group.js';

/**
 * Watches the topology that `pgcm supervise` publishes in etcd. The topology shows the standbys, and whether the
 * primary is lost. The proxy does not take the address of the primary from the topology. That address has its own etcd
 * key (the route), which may change before or after the topology does.
 */
export class TopologyFeed implements Service {
  readonly name = 'following the topology';
  /** The topology that was read last, or undefined before the first read. */
  readonly latest = new Latest<PublishedTopology | undefined>(undefined);
  /** Like `latest`, but never goes back to an older topology, even if etcd is restored from a backup. */
  readonly newest = new Latest<PublishedTopology | undefined>(undefined);
  readonly #topologies: Pick<TopologyStore, 'follow'>;
  readonly #log: Log;

  constructor(topologies: Pick<TopologyStore, 'follow'>, log: Log) {
    this.#topologies = topologies;
    this.#log = log;
  }

  async run(signal: AbortSignal): Promise<void> {
    await this.#topologies.follow((topology) => this.#onTopology(topology), signal);
  }

  /**
   * If the topology in etcd is deleted or invalid, the last valid topology stays in use, because the standbys have
   * probably not changed.
   */
  #onTopology(topology: PublishedTopology | undefined): void {
    if (topology === undefined) {
      if (this.latest.value === undefined) return;
      this.#log.warn(
        events.topologyKept,
        {},
        'etcd contains no valid topology: pgcm proxy continues with the last valid topology',
      );
      return;
    }
    this.latest.set(topology);
    if (refusalToPublish(topology, this.newest.value) === undefined) this.newest.set(topology);
  }
}

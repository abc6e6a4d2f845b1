import { clusterStatus, type ClusterStatus } from '../../checks/status.js';
import { ask, valueOf } from '../../checks/observe.js';
import { patienceOf } from '../../checks/slow-node.js';
import type { ConfigOf } from '../../config/options.js';
import type { Log } from '../../domain/log.js';
import type { Milliseconds } from '../../domain/time.js';
import type { Etcd } from '../../adapters/etcd/client/client.js';
import { nodeApi, type ClientIdentity } from '../../adapters/grpc/client.js';
import { apiEndpoints } from '../../daemons/parts.js';
import { eventsOf, type ClusterEvent } from './events.js';
import { MOST_STRETCH } from '../../adapters/etcd/client/pace.js';
import { statusSources } from '../../daemons/status-sources.js';
import { multipliedBy } from '../../util/time/limits.js';

export type StatusConfig = Pick<ConfigOf<'status'>, keyof ConfigOf<'status'> & keyof ConfigOf<'report'>>;

export interface StatusReading {
  readonly status: ClusterStatus;
  /** If etcd does not answer, the events that it returned last. */
  readonly events: readonly ClusterEvent[] | undefined;
}

/** How long a problem that often ends by itself must last before a single look reports it. */
export const SETTLE_TIME: Milliseconds = 3_000;

/** Reads the status of a cluster, once or again and again. It keeps its connections open until `close`. */
export class StatusReader {
  readonly #config: StatusConfig;
  readonly #etcd: Etcd;
  readonly #identity: ClientIdentity;
  readonly #log: Log;
  readonly #apis = new Map<string, ReturnType<typeof nodeApi>>();
  #endpoints: readonly string[] | undefined;
  #events: StatusReading['events'];
  readonly #sources: ReturnType<typeof statusSources>;

  constructor(config: StatusConfig, etcd: Etcd, identity: ClientIdentity, log: Log) {
    this.#config = config;
    this.#etcd = etcd;
    this.#identity = identity;
    this.#log = log;
    this.#sources = statusSources(etcd, config, identity.tls, log);
  }

  /** Throws only if the caller aborts. What does not answer is part of the status. */
  async read(settle: Milliseconds, signal: AbortSignal): Promise<StatusReading> {
    // Later looks use the members of the previous one, so that a lost etcd costs one timeout instead of two.
    const listing = apiEndpoints(this.#config, this.#etcd, this.#log, signal, this.#endpoints);
    const { 'etcd-timeout': timeout, 'health-check-timeout': inspection } = this.#config;
    const patience = patienceOf(inspection, settle > 0 ? 'command' : 'view');
    const timeouts = { etcd: multipliedBy(timeout, MOST_STRETCH), inspection, settle, patience };
    // The etcd role of an earlier release may not read the journal. That is no problem of the cluster.
    const entries = ask((on) => this.#sources.journal.entries(on), 'etcd', timeout, signal).then(valueOf);
    const looking = Promise.resolve(this.#endpoints ?? listing).then((known) =>
      clusterStatus(
        { ...this.#sources, entries, apis: this.#connect(known) },
        timeouts,
        () => new Date(),
        signal,
      ),
    );
    const [endpoints, status, journal] = await Promise.all([listing, looking, entries]);
    this.#endpoints = endpoints;
    this.#events = eventsOf(status.history, journal) ?? this.#events;
    return { status, events: this.#events };
  }

  close(): void {
    this.#connect([]);
  }

  /** Closes the connections to all other endpoints. */
  #connect(endpoints: readonly string[]): readonly ReturnType<typeof nodeApi>[] {
    for (const [endpoint, api] of this.#apis) {
      if (endpoints.includes(endpoint)) continue;
      api.close();
      this.#apis.delete(endpoint);
    }
    return endpoints.map((endpoint) => {
      const api = this.#apis.get(endpoint) ?? nodeApi(endpoint, this.#identity);
      this.#apis.set(endpoint, api);
      return api;
    });
  }
}

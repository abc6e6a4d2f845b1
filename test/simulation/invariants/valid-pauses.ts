import { keys } from '../../../src/adapters/etcd/stores/keys.js';
import { pauseRequest } from '../../../src/adapters/etcd/stores/switchover/pause-requests.js';
import type { PauseRequest } from '../../../src/domain/cluster/switchover.js';
import type { Cluster } from '../cluster.js';
import { PROXY_PORT } from '../fakes/api.js';
import { BOUNCER_PORT, type Pooler } from '../fakes/pgbouncer.js';
import type { Process } from '../world/world.js';
import { reportsPause } from './moves.js';
import { REACTION } from './pauses.js';

interface Asked {
  readonly request: PauseRequest;
  readonly since: number;
  /** The proxies that ran when the request was written. A PgBouncer is removed once it has an excuse. */
  readonly proxies: Map<Pooler, Process | undefined>;
  readonly reported: Set<Pooler>;
}

/** A pause that a proxy has reported lasts while its request and the route stand, even if the proxy is killed. */
export class ValidPauses {
  readonly #cluster: Cluster;
  #asked: Asked | undefined;
  #routeRevision = 0;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
    const { world, poolers, config, etcd } = cluster;
    cluster.onPut(config['etcd-postgres-master-key'], (_, key) => {
      if (key === config['etcd-postgres-master-key']) this.#routeRevision = etcd.keys.revision;
    });
    // A write may be repeated, or be overtaken by the next one. Only the first of an attempt can begin a pause.
    const seen = new Set<string>();
    cluster.onPut(keys.request, (value, key) => {
      const request = pauseRequest.parse(value, key);
      const name = `${request.id} ${request.attempt ?? 1}`;
      const proxies = new Map(poolers.map((one) => [one, one.host.listeners.get(PROXY_PORT)?.process]));
      this.#asked =
        request.phase === 'pause' && !seen.has(name)
          ? { request, since: world.now, proxies, reported: new Set() }
          : undefined;
      seen.add(name);
    });
    cluster.onPut(keys.proxies, () => {
      for (const pooler of poolers)
        if (this.#asked && reportsPause(cluster, pooler, this.#asked.request))
          this.#asked.reported.add(pooler);
    });
  }

  check(): string | undefined {
    const asked = this.#asked;
    if (asked === undefined || !this.#stands(asked)) return undefined;
    for (const pooler of asked.proxies.keys()) {
      if (this.#isExcused(pooler, asked)) asked.proxies.delete(pooler);
      else if (asked.reported.has(pooler) && pooler.bouncer?.paused !== true)
        return `PgBouncer on ${pooler.host.name} runs, although switchover ${asked.request.id} relies on its pause`;
    }
    return undefined;
  }

  #stands({ request, since }: Asked): boolean {
    const { world, config, etcd } = this.#cluster;
    return (
      etcd.keys.value(keys.request) !== undefined &&
      this.#routeRevision < (request.next ?? Infinity) &&
      world.now - since < config['pause-expiry'] - REACTION
    );
  }

  #isExcused(pooler: Pooler, { proxies, since }: Asked): boolean {
    const { world, config } = this.#cluster;
    const { host } = pooler;
    const proxy = host.listeners.get(PROXY_PORT)?.process;
    if (host.listeners.get(BOUNCER_PORT)?.process.state !== 'running') return true;
    if (this.#cluster.unit(host, 'proxy')?.isStopping === true) return true;
    // Without a proxy, the switchover pauses and resumes through `pgcm supervise`.
    if (proxies.get(pooler) === undefined) return true;
    // A new `pgcm supervise` resumes a PgBouncer for which it finds no proxy.
    const supervise = this.#cluster.unit(host, 'supervise')?.process;
    if (proxy === undefined && supervise !== undefined && world.now - supervise.runningSince < REACTION)
      return true;
    if (proxy === undefined || proxy === proxies.get(pooler)) return false;
    // A new proxy gives up if etcd is silent, or if its own PAUSE takes too long.
    return proxy.state === 'frozen' || world.now - since >= config['etcd-get-timeout'].span;
  }
}

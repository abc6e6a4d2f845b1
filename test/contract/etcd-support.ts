import { createEtcd, type Etcd, type EtcdOptions } from '../../src/adapters/etcd/client/client.js';
import { EtcdRouteStore } from '../../src/adapters/etcd/stores/cluster/route-store.js';
import type { RouteReading, RouteStore } from '../../src/domain/stores.js';
import { FakeLog } from '../fakes/log.js';
import type { EtcdServers } from './etcd-server.js';

/** A signal that never aborts. Each etcd request still has its own timeout. */
export const forever = new AbortController().signal;

const opened: Etcd[] = [];

/** Closes all etcd clients that connect() has opened. Call this in `afterEach`, which also runs after a failed test. */
export function closeClients(): void {
  for (const etcd of opened.splice(0)) etcd.close();
}

export function connect(...args: Parameters<typeof openClient>): Etcd {
  const etcd = openClient(...args);
  opened.push(etcd);
  return etcd;
}

/** Like connect(), but the caller must close the client. */
export function openClient(
  servers: Pick<EtcdServers, 'endpoints'>,
  options: Partial<EtcdOptions> = {},
  log = new FakeLog(),
): Etcd {
  return createEtcd(
    {
      endpoints: servers.endpoints,
      namespace: '',
      timeout: 3_000,
      dialTimeout: 3_000,
      keepAliveTime: 30_000,
      keepAliveTimeout: 5_000,
      ...options,
    },
    log,
  );
}

export function routesOf(etcd: Etcd, log = new FakeLog(), pollInterval = 60_000): EtcdRouteStore {
  return new EtcdRouteStore(etcd, { key: '/master', pollInterval, getTimeout: 5_000 }, log);
}

/** Watches the route (the etcd key with the primary's address) in the background, and collects every reading. */
export class Follow {
  readonly readings: RouteReading[] = [];
  readonly #stop = new AbortController();
  readonly #running: Promise<void>;

  constructor(routes: RouteStore) {
    this.#running = routes.follow((reading) => this.readings.push(reading), this.#stop.signal);
    // After a failed test, closeClients() closes the etcd client while follow() still runs. Ignore the resulting error.
    this.#running.catch(() => undefined);
  }

  get last(): RouteReading | undefined {
    return this.readings.at(-1);
  }

  /** The primary's address in the latest reading, if that reading has one. */
  get address(): string | undefined {
    return this.last?.kind === 'route' ? this.last.route.address : undefined;
  }

  async stop(): Promise<void> {
    this.#stop.abort();
    await this.#running;
  }
}

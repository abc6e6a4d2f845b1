import { randomUUID } from 'node:crypto';
import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Log } from '../../src/domain/log.js';
import { createEtcd, type Etcd, type EtcdOptions } from '../../src/adapters/etcd/client/client.js';
import { EtcdPauseRequests } from '../../src/adapters/etcd/stores/switchover/pause-requests.js';
import { proxyRegistration } from '../../src/adapters/etcd/stores/cluster/proxy-registry.js';
import { EtcdRouteStore } from '../../src/adapters/etcd/stores/cluster/route-store.js';
import { EtcdTopologyStore } from '../../src/adapters/etcd/stores/cluster/topology-store.js';
import { PgBouncerIni } from '../../src/adapters/pgbouncer/pgbouncer-ini.js';
import { proxyDaemon, type ProxyDaemon } from '../../src/daemons/proxy/daemon.js';
import type { VerifiedRoute } from '../../src/proxy/routing/route-applier.js';
import type { Latest } from '../../src/util/tasks/latest.js';
import { runServices, type Service } from '../../src/util/tasks/service-group.js';
import type { ProxiesConfig } from '../load/records.js';
import { SimulatedBouncer } from './simulated-bouncer.js';

const template =
  '[databases]\napp = host={{.Host}} port=5432 dbname=app\n\n[pgbouncer]\nlisten_port = 6432\n';

/** These timeouts and intervals are the defaults of `pgcm proxy`. */
const etcdTimes = { timeout: 3_000, dialTimeout: 3_000, keepAliveTime: 30_000, keepAliveTimeout: 5_000 };
export const followed = { pollInterval: 60_000, getTimeout: etcdTimes.timeout };
const bouncerTimeout = 5_000;
const retryInterval = 3_000;

/**
 * A `pgcm proxy` with its own etcd client and a simulated PgBouncer. Unlike a real proxy, it has no Unix socket for
 * requests from `pgcm supervise`.
 */
export class SimulatedProxy implements Service {
  private constructor(
    readonly name: string,
    private readonly etcd: Etcd,
    private readonly daemon: ProxyDaemon,
  ) {}

  /** @param folder a new folder for the files of this proxy */
  static async open(name: string, folder: string, options: ProxiesConfig, log: Log): Promise<SimulatedProxy> {
    await mkdir(folder, { recursive: true });
    const [configFile, templateFile] = [
      join(folder, 'pgbouncer.ini'),
      join(folder, 'pgbouncer.ini.template'),
    ];
    await writeFile(templateFile, template);
    const etcd = createEtcd(etcdOptions(options, name), log);
    const daemon = proxyDaemon({
      identity: { id: name, host: name, instance: randomUUID(), version: 'simulated' },
      routes: new EtcdRouteStore(etcd, { ...followed, key: options.masterKey }, log),
      topologies: new EtcdTopologyStore(etcd, { ...followed, routeKey: options.masterKey }, log),
      requests: new EtcdPauseRequests(etcd, followed, log),
      registration: proxyRegistration(etcd, { id: name, host: name }, log),
      bouncers: [new SimulatedBouncer(name, { config: configFile, pause: join(folder, 'pause') })],
      config: await PgBouncerIni.open(
        { configFile, templateFile, timeout: bouncerTimeout },
        new AbortController().signal,
      ),
      outputs: [],
      replicas: { maxLag: 16 * 1_024 ** 2, fallback: 'none' },
      probe: undefined,
      hold: {
        probe: { find: () => Promise.resolve({ kind: 'accepts' }) },
        interval: 60_000,
        timeout: 0,
        cut: () => Promise.resolve(),
      },
      log,
      timeout: bouncerTimeout,
      retryInterval,
      firstReadTimeout: followed.getTimeout,
    });
    return new SimulatedProxy(name, etcd, daemon);
  }

  /** The latest route (address of the primary) that the proxy has applied to PgBouncer and then verified. */
  get verified(): Latest<VerifiedRoute | undefined> {
    return this.daemon.proxy.verified;
  }

  async run(signal: AbortSignal): Promise<void> {
    try {
      const [failure] = await runServices(this.daemon.services, signal);
      if (failure !== undefined) throw failure.error;
    } finally {
      this.etcd.close();
    }
  }
}

/**
 * Spreads the proxies over the etcd members: the number in a proxy's name decides which endpoint it tries first (see
 * docs/reference/benchmarks.md).
 */
export function etcdOptions({ endpoints }: ProxiesConfig, name: string): EtcdOptions {
  const by = Number(/\d+$/.exec(name)?.[0] ?? 0) % endpoints.length;
  const rotated = [...endpoints.slice(by), ...endpoints.slice(0, by)];
  return { endpoints: rotated, namespace: '', ...etcdTimes };
}

/** Drops log messages with `level=info`. A thousand proxies would log too much during a switchover. */
export function warningsOnly(log: Log): Log {
  return {
    info: () => undefined,
    warn: (...what) => log.warn(...what),
    error: (...what) => log.error(...what),
    with: (fields) => warningsOnly(log.with(fields)),
  };
}

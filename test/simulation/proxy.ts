// `pgcm proxy`, assembled as in src/daemons/proxy/proxy.ts.
import { randomUUID } from 'node:crypto';
import { etcdOptions, pauseRequests, routeStore, runDaemon, topologyStore } from '../../src/daemons/parts.js';
import { choosingEtcdMember } from '../../src/daemons/proxy/proxy.js';
import { allowedBy } from '../../src/config/network-kinds.js';
import type { Config } from '../../src/config/options.js';
import { proxyRegistration } from '../../src/adapters/etcd/stores/cluster/proxy-registry.js';
import { proxyDaemon, type ProxyDaemon } from '../../src/daemons/proxy/daemon.js';
import { PatientProbe, SLOWEST_ANSWER } from '../../src/proxy/holding/patient-probe.js';
import { HEALTH_POLL_INTERVAL } from '../../src/proxy/proxy-answers.js';
import { probeHost } from '../../src/util/net/probe-host.js';
import { STUCK_AFTER, Vitals } from '../../src/util/tasks/vitals.js';
import { PROXY_PORT } from './fakes/api.js';
import { connectEtcd } from './fakes/etcd-client.js';
import { ETCD_PORT } from './fakes/etcd.js';
import { bouncerConsole, type Pooler } from './fakes/pgbouncer.js';
import { routeProbe } from './fakes/postgres-sessions.js';
import { POSTGRES_PORT } from './fakes/postgres.js';
import { watchdog } from './left-out.js';
import { logOf } from './world/unit.js';
import type { Process } from './world/world.js';

export async function runProxy(
  config: Config,
  pooler: Pooler,
  process: Process,
  signal: AbortSignal,
): Promise<number> {
  const { world, host } = process;
  const [id, log, vitals] = [host.name, logOf(process), new Vitals()];
  const etcd = connectEtcd(world, etcdOptions(config, undefined), log);
  const patient = new PatientProbe({
    postgres: routeProbe(world, SLOWEST_ANSWER, (address) => daemon.hold.onHangUp(address)),
    ...{ host: probeHost, port: POSTGRES_PORT, otherPorts: [ETCD_PORT] },
  });
  const daemon: ProxyDaemon = proxyDaemon({
    identity: { id, host: id, instance: randomUUID(), version: 'simulated' },
    routes: routeStore(etcd, config, log, () => daemon.hold.probeNow()),
    topologies: topologyStore(etcd, config, log),
    requests: pauseRequests(etcd, config, log),
    registration: proxyRegistration(etcd, { id, host: id }, log),
    bouncers: [bouncerConsole(world, host, config['pgbouncer-timeout'])],
    config: pooler.config,
    outputs: [],
    replicas: {
      maxLag: config['max-replica-lag'],
      fallback: config['replica-fallback'],
      allows: allowedBy(config['route-allow']),
    },
    probe: routeProbe(world, 1_000),
    hold: {
      probe: patient,
      isHostSilent: (address, on) => patient.isHostSilent(address, on),
      interval: config['probe-interval'],
      timeout: config['hold-timeout'],
      cut: (address) => {
        pooler.cut(address);
        return Promise.resolve();
      },
    },
    log,
    timeout: config['pgbouncer-timeout'],
    retryInterval: config['pgbouncer-retry-interval'],
    firstReadTimeout: config['etcd-get-timeout'],
    lookInterval: HEALTH_POLL_INTERVAL,
    onTurn: vitals.watch('applying routes', STUCK_AFTER + 10 * config['pgbouncer-timeout']),
  });
  process.listen(PROXY_PORT, daemon.control);
  try {
    return await runDaemon(
      [...daemon.services, choosingEtcdMember(etcd, daemon), watchdog(vitals)],
      log,
      signal,
    );
  } finally {
    etcd.close();
  }
}

import { randomUUID } from 'node:crypto';
import { hostname } from 'node:os';
import { allowedBy } from '../../config/network-kinds.js';
import type { ConfigOf } from '../../config/options.js';
import { USUAL_PROBE_INTERVAL } from '../../domain/routing/route-probe.js';
import type { Milliseconds } from '../../domain/time.js';
import type { Etcd } from '../../adapters/etcd/client/client.js';
import { proxyRegistration } from '../../adapters/etcd/stores/cluster/proxy-registry.js';
import { proxyDaemon, type ProxyDaemon, type ProxyParts } from './daemon.js';
import { isReportedUp } from '../../domain/cluster/published-topology.js';
import { PatientProbe } from '../../proxy/holding/patient-probe.js';
import { HEALTH_POLL_INTERVAL } from '../../proxy/proxy-answers.js';
import { onlyToMembers } from '../../proxy/routing/member-routes.js';
import { places } from '../../setup/places.js';
import { choosingEtcdMember } from './etcd-choice.js';
import { probeHost } from '../../util/net/probe-host.js';
import type { Service } from '../../util/tasks/service-group.js';
import { STUCK_AFTER, type Vitals } from '../../util/tasks/vitals.js';
import { entitlementStore, pauseRequests, routeStore, topologyStore } from '../parts.js';
import { monotonic } from '../../util/time/clock.js';

/** The time limit of the probe that decides whether an abandoned pause may end. */
const PAUSED_PROBE_TIMEOUT: Milliseconds = 1_000;

/** A standby whose host has not answered for this long loses its readers, unless silence-timeout is longer. */
const STANDBY_SILENCE: Milliseconds = 2_000;

/** A working etcd renews the proxy's lease more often. */
const ETCD_SILENCE: Milliseconds = 10_000;

type PassedOn =
  | 'certificateExpires'
  | 'bouncers'
  | 'connections'
  | 'config'
  | 'siteCopy'
  | 'endpoints'
  | 'relay'
  | 'pools'
  | 'processorTime'
  | 'waitingClients'
  | 'trials'
  | 'detours'
  | 'publicAddresses'
  | 'listen'
  | 'outputs'
  | 'clients'
  | 'logins'
  | 'refusals'
  | 'paths'
  | 'holdMemory'
  | 'isRestarting'
  | 'log';

/** A proxy's access to PgBouncer, PostgreSQL and its files. The simulation passes fakes. */
interface ProxyAdapters extends Pick<ProxyParts, PassedOn> {
  readonly etcd: Etcd;
  readonly vitals: Vitals;
  readonly version: string;
  readonly routeProbe: (timeout: Milliseconds) => ProxyParts['probe'];
  readonly primaryProbe: ProxyParts['hold']['probe'];
  readonly cut: ProxyParts['hold']['cut'];
  /** The name by which the cluster knows this host. */
  readonly host?: string;
}

interface Wired {
  readonly daemon: ProxyDaemon;
  /** Chooses the member of etcd. */
  readonly choosing: Service;
  /** The cluster's silence-timeout, or 0 if it is unknown. */
  readonly silence: () => Milliseconds;
}

/** Creates `pgcm proxy`, except for its control socket and its HTTP server. */
export function wireProxy(config: ConfigOf<'proxy'>, adapters: ProxyAdapters): Wired {
  const { etcd, vitals, version, routeProbe, primaryProbe, cut, log, host = hostname(), ...rest } = adapters;
  const id = config['proxy-id'] || host;
  const silence = (): Milliseconds => daemon.topology.value?.silenceTimeout ?? 0;
  const patient = new PatientProbe({
    postgres: primaryProbe,
    host: probeHost,
    silence,
    isReportedUp: (): boolean => isReportedUp(daemon.topology.value),
    port: config['probe-port'],
    // Database hosts usually run etcd, so their firewalls admit the proxies on its port.
    otherPorts: config['etcd-endpoints'].flatMap(
      (endpoint) => /:(\d+)\/?$/.exec(endpoint)?.slice(1).map(Number) ?? [],
    ),
  });
  const stores = {
    // When an etcd member fails, probe the primary at once. The etcd member may have failed because its host is down,
    // and the primary may be on that host too.
    routes: routeStore(etcd, config, log, () => daemon.hold.probeNow()),
    topologies: topologyStore(etcd, config, log),
  };
  // In a setup by hand, other programs may write the route.
  const isInstalled = config['pgbouncer-password-file'] === places.bouncerPassword;
  const daemon: ProxyDaemon = proxyDaemon({
    ...rest,
    identity: { id, host, instance: randomUUID(), version },
    ...(isInstalled && config['route-allow'].length === 0 ? onlyToMembers(stores) : stores),
    record: entitlementStore(etcd, config, log),
    requests: pauseRequests(etcd, config, log),
    registration: proxyRegistration(etcd, { id, host, member: config['member-name'] || undefined }, log),
    replicas: {
      maxLag: config['max-replica-lag'],
      fallback: config['replica-fallback'],
      allows: allowedBy(config['route-allow']),
    },
    isEtcdSilent: () => monotonic() - (etcd.heardAt ?? 0) > ETCD_SILENCE,
    probe: routeProbe(PAUSED_PROBE_TIMEOUT),
    probeStandby: (standby, on) =>
      probeHost({ host: standby, ports: [config['probe-port']] }, Math.max(STANDBY_SILENCE, silence()), on),
    hold: {
      probe: patient,
      isHostSilent: (address, on, within) => patient.isHostSilent(address, on, within),
      interval: config['probe-interval'],
      mayProbeOften: config['probe-keep-connection'] && config['probe-interval'] <= USUAL_PROBE_INTERVAL,
      timeout: config['hold-timeout'] === 'auto' ? 'auto' : config['hold-timeout'].span,
      cut,
    },
    log,
    timeout: config['pgbouncer-timeout'],
    retryInterval: config['pgbouncer-retry-interval'],
    firstReadTimeout: config['etcd-get-timeout'].span,
    lookInterval: config['http-address'] === 'off' ? undefined : HEALTH_POLL_INTERVAL,
    onIteration: vitals.watch('applying routes', STUCK_AFTER + 10 * config['pgbouncer-timeout'].span),
  });
  return { daemon, choosing: choosingEtcdMember(etcd, daemon.proxy.verified), silence };
}

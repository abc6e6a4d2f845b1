import { hostname } from 'node:os';
import type { ConfigOf } from '../../config/options.js';
import { managerName } from '../../checks/observe.js';
import { patienceOf } from '../../checks/slow-node.js';
import { managerLog } from '../../domain/log.js';
import { etcdAlarms } from '../../adapters/etcd/alarms.js';
import { EtcdHistoryStore } from '../../adapters/etcd/stores/switchover/history-store.js';
import { EtcdJournal } from '../../adapters/etcd/stores/operations/journal.js';
import { EtcdLockView } from '../../adapters/etcd/stores/switchover/lock-view.js';
import { EtcdFailoverLock } from '../../adapters/etcd/stores/switchover/lock.js';
import {
  newContext,
  type SwitchoverContext,
  type SwitchoverOptions,
} from '../../operations/switchover/context.js';
import { probeHost } from '../../util/net/probe-host.js';
import {
  coordinationStore,
  pauseRequests,
  proxyRegistry,
  routeStore,
  topologyStore,
} from '../../daemons/parts.js';
import type { Etcd } from '../../adapters/etcd/client/client.js';

/**
 * How often `pgcm failover` polls its watched etcd keys, in milliseconds. Polling is a fallback in case a watch
 * silently stops reporting changes.
 */
const POLL_INTERVAL = 2_000;

export function withFastPolls(
  config: ConfigOf<'failover'>,
): ConfigOf<'failover'> & { readonly 'etcd-stream-poll-interval': number } {
  return { ...config, 'etcd-stream-poll-interval': POLL_INTERVAL };
}

/** The simulation passes fakes. */
interface Adapters extends Required<Pick<SwitchoverContext, 'apis' | 'ofCaller' | 'log'>> {
  readonly etcd: Etcd;
}

/** Creates what the steps of a switchover work with. */
export function wireSwitchover(
  config: ConfigOf<'failover'>,
  { etcd, apis, ofCaller, log }: Adapters,
  holder: Pick<SwitchoverContext['holder'], 'id' | 'pid' | 'by'>,
): SwitchoverContext {
  const masterKey = config['etcd-postgres-master-key'];
  const followed = withFastPolls(config);
  const lockView = new EtcdLockView(etcd, masterKey);
  const history = new EtcdHistoryStore(etcd);
  const context: SwitchoverContext = newContext(
    {
      apis,
      probeHost,
      ofCaller,
      log: managerLog(log, () => context.facts && managerName(context.facts)),
      lock: new EtcdFailoverLock(etcd, masterKey, log),
      lockView,
      routes: routeStore(etcd, followed, log),
      requests: pauseRequests(etcd, followed, log),
      proxies: proxyRegistry(etcd, followed, log),
      topology: topologyStore(etcd, followed, log),
      history,
      journal: new EtcdJournal(etcd),
      coordination: coordinationStore(etcd, config, log),
      alarms: etcdAlarms(etcd),
    },
    switchoverOptions(config),
    { ...holder, host: hostname(), since: new Date().toISOString() },
  );
  return context;
}

export function switchoverOptions(config: ConfigOf<'failover'>): SwitchoverOptions {
  const expiry = config['pause-expiry'];
  return {
    healthCheckTimeout: config['health-check-timeout'],
    patience: patienceOf(config['health-check-timeout'], 'command'),
    lockTimeout: config['lock-timeout'],
    checkpointTimeout: config['no-checkpoint'] ? 'skip' : config['checkpoint-timeout'],
    quietTimeout: config['quiet-timeout'].span,
    catchUpTimeout: config['catch-up-timeout'],
    handoverTimeout: config['handover-timeout'],
    pauseTimeout: config['pause-timeout'],
    // A pause-expiry of 0 means that the pause never expires. pgcm accepts 0 only if allow-endless-pause is set.
    pauseExpiry: expiry === 0 ? 'never' : expiry,
    resumeTimeout: config['resume-timeout'],
    moveTimeout: config['pacemaker-timeout'],
    promoteTimeout: config['promote-timeout'],
    rejoinTimeout: config['no-rejoin'] ? 'skip' : config['rejoin-timeout'],
    etcdTimeout: config['etcd-timeout'],
    to: config.to === '' ? undefined : config.to,
    force: config.force,
    acceptsLoss: config['accept-loss'],
    terminateBlockers: config['terminate-blockers'] === 0 ? undefined : config['terminate-blockers'],
    maxLag: config['max-lag'],
    isOutage: config['for-upgrade'] !== '',
  };
}

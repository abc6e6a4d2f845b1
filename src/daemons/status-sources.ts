import { etcdAlarms } from '../adapters/etcd/alarms.js';
import type { Etcd } from '../adapters/etcd/client/client.js';
import { readReturned } from '../adapters/etcd/stores/cluster/recovery-records.js';
import { EtcdHostReports } from '../adapters/etcd/stores/hosts/host-reports.js';
import { EtcdMoveInStore } from '../adapters/etcd/stores/hosts/move-in-store.js';
import { readTwins } from '../adapters/etcd/stores/hosts/twins.js';
import { EtcdJournal } from '../adapters/etcd/stores/operations/journal.js';
import { EtcdHistoryStore } from '../adapters/etcd/stores/switchover/history-store.js';
import { EtcdLockView } from '../adapters/etcd/stores/switchover/lock-view.js';
import { askVoters } from '../adapters/etcd/voters.js';
import type { Config } from '../config/options.js';
import type { Log } from '../domain/log.js';
import { cpuWait } from '../util/time/cpu-wait.js';
import type { Milliseconds } from '../domain/time.js';
import { EtcdVipStore } from '../adapters/etcd/stores/hosts/vip-store.js';
import { statusNotices } from '../setup/vip/state.js';
import type { Pem } from '../util/crypto/certificates.js';
import { authorityEnd } from '../util/crypto/chains.js';
import { monotonic } from '../util/time/clock.js';
import type { CollectorSources } from '../web/collecting/collector.js';
import * as parts from './parts.js';

/** PgBouncer logs each probe of the virtual address. */
const VIP_INTERVAL: Milliseconds = 30_000;

/** What every judge of the cluster's health reads, apart from the members. */
export function statusSources(
  etcd: Etcd,
  config: Pick<Config, 'etcd-timeout' | 'etcd-postgres-master-key'> & Partial<Config>,
  tls: Pem | undefined,
  log: Log,
): Omit<CollectorSources, 'apis' | 'followLock'> {
  let vip: { readonly at: Milliseconds; readonly notices: Promise<readonly string[]> } | undefined;
  return {
    routes: parts.routeStore(etcd, config, log),
    topology: parts.topologyStore(etcd, config, log),
    proxies: parts.proxyRegistry(etcd, config, log),
    requests: parts.pauseRequests(etcd, config, log),
    entitlements: parts.entitlementStore(etcd, config, log),
    coordination: parts.coordinationStore(etcd, config, log),
    lockView: new EtcdLockView(etcd, config['etcd-postgres-master-key']),
    history: new EtcdHistoryStore(etcd),
    journal: new EtcdJournal(etcd),
    etcdMembers: { voters: (signal) => askVoters(etcd, signal) },
    cpuWait,
    alarms: etcdAlarms(etcd),
    hosts: new EtcdHostReports(etcd),
    authorityExpires: () => authorityEnd(tls?.cert, tls?.ca),
    twins: (signal) => readTwins(etcd, signal),
    moveIn: (signal) => new EtcdMoveInStore(etcd).read(signal),
    returned: (signal) => readReturned(etcd, signal),
    isNativeHost: config['cluster-manager'] === 'native',
    hasVip: async (signal) => Boolean((await new EtcdVipStore(etcd).read(signal)).address ?? config.vip),
    vip: (signal) => {
      if (vip === undefined || monotonic() - vip.at > VIP_INTERVAL)
        vip = { at: monotonic(), notices: statusNotices({ etcd, log, known: config.vip ?? '' }, signal) };
      return vip.notices;
    },
  };
}

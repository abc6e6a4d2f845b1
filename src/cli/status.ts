import { EtcdAdmin } from '../etcd/admin.js';
import { etcdAlarms } from '../etcd/alarms.js';
import { EtcdHistoryStore } from '../etcd/stores/history-store.js';
import { EtcdLockView } from '../etcd/stores/lock-view.js';
import { nodeApi } from '../grpc/client.js';
import { clusterStatus, isWell } from '../checks/status.js';
import { statusNotices } from '../vip/state.js';
import { statusJson } from './text/json.js';
import { statusText } from './text/status.js';
import type { Command } from './context.js';
import {
  apiEndpoints,
  apiIdentity,
  coordinationStore,
  entitlementStore,
  openEtcd,
  pauseRequests,
  proxyRegistry,
  routeStore,
  topologyStore,
} from './parts.js';

/** How long, in milliseconds, a problem that often ends by itself must last before it is reported. */
const SETTLE_TIME = 3_000;

export const run: Command<'status'> = async ({ config, log, signal, stdout }) => {
  const identity = await apiIdentity(config, log);
  const etcd = await openEtcd(config, log);
  const endpoints = await apiEndpoints(config, etcd, log, signal);
  const apis = endpoints.map((endpoint) => nodeApi(endpoint, identity));
  try {
    const aboutVip = statusNotices({ etcd, log, known: config.vip }, signal);
    const found = await clusterStatus(
      {
        routes: routeStore(etcd, config, log),
        topology: topologyStore(etcd, config, log),
        proxies: proxyRegistry(etcd, config, log),
        lockView: new EtcdLockView(etcd, config['etcd-postgres-master-key']),
        requests: pauseRequests(etcd, config, log),
        history: new EtcdHistoryStore(etcd),
        entitlements: entitlementStore(etcd, config, log),
        coordination: coordinationStore(etcd, config, log),
        etcdMembers: new EtcdAdmin(etcd),
        alarms: etcdAlarms(etcd),
        apis,
      },
      { etcd: config['etcd-timeout'], inspection: config['health-check-timeout'], settle: SETTLE_TIME },
      () => new Date(),
      signal,
    );
    const status = { ...found, notes: [...found.notes, ...(await aboutVip)] };
    stdout.write(config.json ? `${statusJson(status)}\n` : statusText(status));
    return isWell(status) ? 0 : 1;
  } finally {
    for (const api of apis) api.close();
    etcd.close();
  }
};

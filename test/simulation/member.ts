// `pgcm supervise`, assembled as in src/daemons/supervise/supervise.ts and src/daemons/supervise/native.ts.
import {
  backupStoreOf,
  coordinationStore,
  entitlementStore,
  etcdOptions,
  routeStore,
  runDaemon,
  topologyStore,
} from '../../src/daemons/parts.js';
import { Member } from '../../src/member/member.js';
import { allowedBy } from '../../src/config/network-kinds.js';
import type { Config } from '../../src/config/options.js';
import type { SeenRecord } from '../../src/domain/replication/entitlement.js';
import { managerLog, type Log } from '../../src/domain/log.js';
import type { Etcd } from '../../src/adapters/etcd/client/client.js';
import { memberRegistration } from '../../src/adapters/etcd/stores/cluster/coordination-store.js';
import { EtcdHistoryStore } from '../../src/adapters/etcd/stores/switchover/history-store.js';
import { EtcdHostReports } from '../../src/adapters/etcd/stores/hosts/host-reports.js';
import { EtcdJournal } from '../../src/adapters/etcd/stores/operations/journal.js';
import { EtcdLockView, EtcdMandateCheck } from '../../src/adapters/etcd/stores/switchover/lock-view.js';
import { nodeRegistration } from '../../src/adapters/etcd/stores/cluster/node-registration.js';
import { EtcdOperationStore } from '../../src/adapters/etcd/stores/operations/operation-store.js';
import { EtcdSortOrderStore } from '../../src/adapters/etcd/stores/cluster/sort-order-store.js';
import { Removals } from '../../src/member/duties/removals.js';
import { superviseDaemon } from '../../src/daemons/supervise/daemon.js';
import type { MemberOptions } from '../../src/member/options.js';
import { hostStore } from '../../src/setup/programs/roster.js';
import { STUCK_AFTER, Vitals } from '../../src/util/tasks/vitals.js';
import { API_PORT, nodeApi, PROXY_PORT } from './fakes/api.js';
import { connectEtcd } from './fakes/etcd-client.js';
import { bouncerConsole } from './fakes/pgbouncer.js';
import { configuratorOf, FakeServer, type Installation } from './fakes/postgres-server.js';
import {
  admissionProbes,
  localClients,
  localPostgres,
  localRoles,
  loginProbes,
  replicationControl,
  type Login,
} from './fakes/postgres-sessions.js';
import { POSTGRES_PORT } from './fakes/postgres.js';
import { absent, quietParts, watchdog } from './left-out.js';
import { logOf } from './world/unit.js';
import type { Process } from './world/world.js';
import { MOST_STRETCH } from '../../src/adapters/etcd/client/pace.js';

export interface MemberSite {
  readonly config: Config;
  readonly own: Installation;
  readonly hasBouncer: boolean;
  readonly switchover: MemberOptions['operations']['switchover'];
}

export async function runSupervise(site: MemberSite, process: Process, signal: AbortSignal): Promise<number> {
  const { config } = site;
  const { world, host } = process;
  const log = managerLog(logOf(process), () => 'native');
  const etcd = connectEtcd(world, etcdOptions(config, undefined), log);
  const login = { world, address: host.address, timeout: config['postgres-timeout'] };
  const vitals = new Vitals();
  const options = nativeOptions(site, { etcd, login, vitals, log });
  const masterKey = config['etcd-postgres-master-key'];
  const daemon = superviseDaemon({
    deciders: { member: new Member(options) },
    ...{ log, vitals, allows: allowedBy(config['route-allow']) },
    routes: routeStore(etcd, config, log),
    topologies: topologyStore(etcd, config, log),
    lock: new EtcdLockView(etcd, masterKey),
    mandates: new EtcdMandateCheck(etcd, masterKey),
    retryInterval: config['host-key-update-retry-interval'],
    etcdTimeout: MOST_STRETCH * config['etcd-timeout'],
    postgres: localPostgres(login, () => daemon.monitor.now()),
    bouncers: site.hasBouncer ? [bouncerConsole(world, host, config['pgbouncer-timeout'])] : [],
    proxy: nodeApi(world, `${host.address}:${PROXY_PORT}`),
    history: new EtcdHistoryStore(etcd),
    recordSeen: (on) => options.memory.read(on),
    entitlement: {
      store: entitlementStore(etcd, config, log),
      replication: replicationControl(login),
      wanted: config['sync-standbys'],
      strict: config['sync-mode'] === 'strict',
    },
    evidence: absent('the rejoin for other cluster managers'),
    dataDirectory: '/data',
    postgresTimeout: config['postgres-timeout'],
    bouncerTimeout: config['pgbouncer-timeout'],
  });
  const registration = nodeRegistration(etcd, {
    localName: daemon.localName,
    addressOf: (member) => daemon.cluster.known(member),
    ...{ bindAddress: `:${API_PORT}`, version: 'simulated', log },
  });
  process.listen(API_PORT, daemon.node);
  try {
    return await runDaemon([...daemon.services, registration, watchdog(vitals)], log, signal);
  } finally {
    etcd.close();
  }
}

interface Adapters {
  readonly etcd: Etcd;
  readonly login: Login;
  readonly vitals: Vitals;
  readonly log: Log;
}

function nativeOptions(
  { config, own, switchover }: MemberSite,
  { etcd, login, vitals, log }: Adapters,
): MemberOptions {
  const { world } = login;
  const { name, address } = own.host;
  const self = { name, host: `id-of-${name}`, address, port: POSTGRES_PORT, api: `${address}:${API_PORT}` };
  const lock = new EtcdLockView(etcd, config['etcd-postgres-master-key']);
  const server = new FakeServer(own, login);
  const coordination = coordinationStore(etcd, config, log);
  const memory = own.file<SeenRecord>(world, 'highest');
  const { collations, ...quiet } = quietParts;
  return {
    ...{ ...quiet, self, server, coordination, memory, log },
    local: (onEnd) => localRoles(login, onEnd),
    sorting: { collations, store: new EtcdSortOrderStore(etcd) },
    diskProbe: {
      volumes: () => Promise.resolve([{ path: '/data', holds: ['data', 'wal', 'state', 'etcd'] }]),
      async write() {
        const began = world.now;
        await world.current.flush(1);
        return world.now - began;
      },
      close: () => undefined,
    },
    probes: loginProbes(login),
    admission: admissionProbes(login),
    clients: localClients(login),
    lastKnown: own.file(world, 'last-known'),
    replication: replicationControl(login),
    record: entitlementStore(etcd, config, log),
    removals: new Removals({
      ...{ self, server, coordination, stateDirectory: '/state', log },
      hosts: hostStore({ etcd, log }),
      wasMember: async () => (await memory.read()) !== undefined,
      disconnect: absent('pgcm remove'),
    }),
    registration: memberRegistration(etcd, name, 'simulated', log),
    heardAt: () => etcd.heardAt,
    chooseEtcdMember: (primary, signal) => etcd.chooseMember(primary, signal),
    silentEtcdMembers: (signal) => etcd.silentMembers(500, signal),
    moveLeader: async (signal, wish) =>
      (await lock.owner(signal)) === undefined ? etcd.moveLeader(signal, wish) : undefined,
    dataDirectory: '/data',
    ask: ({ api }, signal) => nodeApi(world, api).recordSeen(1_000, signal),
    etcdEndpoints: config['etcd-endpoints'],
    silence: config['silence-timeout'],
    hang: config['hang-timeout'],
    isolation: config['isolation-timeout'],
    readers: {
      count: () => Promise.resolve({ sessions: 0, oldest: undefined }),
      timeout: config['drain-timeout'],
    },
    strict: config['sync-mode'] === 'strict',
    operations: {
      store: new EtcdOperationStore(etcd),
      journal: new EtcdJournal(etcd),
      hosts: new EtcdHostReports(etcd),
      switchover,
      pauser: absent('pgcm upgrade'),
      configurator: configuratorOf(own, login),
      memory: own.file(world, 'order'),
    },
    backups: { store: backupStoreOf(etcd), local: absent('backups') },
    upgrades: { local: absent('pgcm upgrade'), mark: own.file(world, 'upgrade') },
    onTurn: vitals.watch('running PostgreSQL', STUCK_AFTER + 120_000),
  };
}

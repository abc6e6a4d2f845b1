import type { Etcd } from '../../adapters/etcd/client/client.js';
import { memberRegistration } from '../../adapters/etcd/stores/cluster/coordination-store.js';
import { EtcdSortOrderStore } from '../../adapters/etcd/stores/cluster/sort-order-store.js';
import { EtcdHostReports } from '../../adapters/etcd/stores/hosts/host-reports.js';
import { EtcdJournal } from '../../adapters/etcd/stores/operations/journal.js';
import { EtcdOperationStore } from '../../adapters/etcd/stores/operations/operation-store.js';
import { EtcdLockView } from '../../adapters/etcd/stores/switchover/lock-view.js';
import { reachesMostVoters } from '../../adapters/etcd/voters.js';
import { nodeApi, type ClientIdentity } from '../../adapters/grpc/client.js';
import { listen } from '../../adapters/grpc/listen.js';
import { isOwnArchive } from '../../adapters/postgres/archive/backup-archive.js';
import { ForkingDiskProbe } from '../../adapters/postgres/checkup/disk-probe.js';
import { PostgresClients } from '../../adapters/postgres/client/local-clients.js';
import { LocalRoleReader } from '../../adapters/postgres/client/local-role.js';
import { PostgresLoginProbes } from '../../adapters/postgres/client/login-probes.js';
import type { PostgresTls } from '../../adapters/postgres/client/login.js';
import { PostgresCollations } from '../../adapters/postgres/data/collations.js';
import {
  lastOrder,
  markUpgrade,
  rememberOrder,
  upgradeMark,
} from '../../adapters/postgres/data/state-files.js';
import { finishExchange } from '../../adapters/postgres/disk/exchange.js';
import { allLimits } from '../../adapters/postgres/disk/limits.js';
import { PostgresAdmission } from '../../adapters/postgres/process/admission.js';
import { countReaders } from '../../adapters/postgres/process/readers.js';
import { disconnectStandbys } from '../../adapters/postgres/promotion/disconnect.js';
import { LastKnownFile } from '../../adapters/postgres/replication/last-known-file.js';
import { PostgresReplication } from '../../adapters/postgres/replication/replication.js';
import { seenRecord, storeSeenRecord } from '../../adapters/postgres/replication/seen-record.js';
import { PostgresServer } from '../../adapters/postgres/server.js';
import { PostgresConfigurator } from '../../adapters/postgres/settings/configurator.js';
import { storedSettings } from '../../adapters/postgres/settings/spec-files.js';
import { askStandby } from '../../adapters/postgres/wal/primary-wal.js';
import type { ConfigOf } from '../../config/options.js';
import { replicationOptions } from '../local-postgres.js';
import { backupStoreOf, coordinationStore, entitlementStore } from '../parts.js';
import type { MemberRecovery } from './recovery.js';
import { serverOptions, thisMember } from './this-member.js';
import { memberTrials } from '../trials.js';
import { clusterIn } from '../../domain/cluster/cluster-name.js';
import type { NodeApi } from '../../domain/cluster/node-api.js';
import type { Log } from '../../domain/log.js';
import type { LocalParts } from '../../managers/registry.js';
import { Removals } from '../../member/duties/removals.js';
import type { LocalBackups } from '../../operations/backup/local.js';
import type { PresenceParts } from '../../operations/backup/presence.js';
import type { LocalUpgrade } from '../../operations/upgrade/local.js';
import { places } from '../../setup/places.js';
import { hostStore } from '../../setup/programs/roster.js';
import { markFormat, requireKnownFormat } from '../../util/files/state-format.js';
import { STUCK_AFTER, type Vitals } from '../../util/tasks/vitals.js';
import { buildId } from '../../util/version.js';

type NativeConfig = ConfigOf<'supervise'>;

/** The timeout for a request to `pgcm supervise` on another member. */
const MEMBER_TIMEOUT = 1_000;

/** For a piece of a file. */
const TRANSFER_TIMEOUT = 30_000;

/** How long a single member of etcd may take to answer. */
const ETCD_MEMBER_TIMEOUT = 500;

/**
 * The time allowed for one iteration of the loop that manages PostgreSQL. It must be long enough for a clean shutdown
 * of PostgreSQL.
 */
const LONGEST_ITERATION = 120_000;

interface NativeAdapters {
  readonly identity: ClientIdentity;
  readonly tls: PostgresTls | undefined;
  readonly vitals: Vitals;
  readonly recovery?: Pick<MemberRecovery, 'clearance' | 'keeper'> | undefined;
  readonly log: Log;
}

/** Creates everything that pgcm needs to run PostgreSQL on this host (cluster-manager = "native"). */
export async function nativeOptions(
  config: NativeConfig,
  etcd: Etcd,
  { identity, tls, vitals, recovery, log }: NativeAdapters,
): Promise<LocalParts> {
  await requireKnownFormat(config['agent-state-dir']);
  const self = await thisMember(config);
  await markFormat(config['agent-state-dir']);
  const options = serverOptions(config);
  const stateDirectory = config['agent-state-dir'];
  const local = replicationOptions(config, tls);
  const lock = new EtcdLockView(etcd, config['etcd-postgres-master-key']);
  // Keep the connections to the other members open. Before a standby is promoted, it queries the other members. If it
  // had to connect first, clients would wait longer.
  const apis = new Map<string, NodeApi>();
  const apiOf = (endpoint: string): NodeApi => {
    const api = apis.get(endpoint) ?? nodeApi(endpoint, identity);
    apis.set(endpoint, api);
    return api;
  };
  const server = new PostgresServer(options, log);
  const coordination = coordinationStore(etcd, config, log, (kvs) => recovery?.keeper?.see(kvs));
  const recall = seenRecord(stateDirectory, config['postgres-timeout']);
  const record = entitlementStore(etcd, config, log);
  const backupStore = backupStoreOf(etcd);
  let backups: Promise<LocalBackups> | undefined;
  const loadBackups = async (): Promise<LocalBackups> =>
    new (await import('../../operations/backup/local.js')).LocalBackups(options, {
      store: backupStore,
      record,
    });
  let presence: Promise<PresenceParts> | undefined;
  const loadPresence = async (): Promise<PresenceParts> =>
    (await import('./presence.js')).presenceParts(config, options);
  let upgrade: Promise<LocalUpgrade> | undefined;
  const loadUpgrade = async (): Promise<LocalUpgrade> =>
    new (await import('../../operations/upgrade/local.js')).LocalUpgrade(options, {
      server,
      log,
      readPart: async (api, part, signal) => apiOf(api).upgradeFile?.(part, TRANSFER_TIMEOUT, signal),
    });
  return {
    self,
    listen,
    askStandby: (member, signal) => askStandby(options, member, signal),
    server,
    local: (onEnd) => new LocalRoleReader(local, onEnd),
    prepare: async (work, signal) =>
      (await import('../../adapters/postgres/preparation/prepare.js')).prepare(options, work, signal),
    disks: { limits: (signal) => allLimits(options, signal), finish: () => finishExchange(options) },
    diskProbe: new ForkingDiskProbe({
      data: options.dataDirectory,
      state: stateDirectory,
      etcd: places.etcdData,
    }),
    sorting: { collations: new PostgresCollations(options), store: new EtcdSortOrderStore(etcd) },
    probes: new PostgresLoginProbes(local),
    trials: memberTrials(
      options,
      etcd,
      config['etcd-tls-cert'] === places.cert && identity.tls
        ? { address: self.address, pem: identity.tls }
        : undefined,
    ),
    admission: new PostgresAdmission(options),
    clients: new PostgresClients(local, self.address, options.standbyUser),
    lastKnown: new LastKnownFile(stateDirectory, config['postgres-timeout']),
    replication: new PostgresReplication(local),
    record,
    coordination,
    removals: new Removals({
      self,
      server,
      coordination,
      stateDirectory,
      log,
      hosts: hostStore({ etcd, log }),
      wasMember: async (signal) => (await recall(signal)) !== undefined,
      disconnect: (standbys, signal) => disconnectStandbys(local, standbys, signal),
    }),
    registration: memberRegistration(etcd, self.name, await buildId(), log),
    memory: {
      read: recall,
      write: (seen) => storeSeenRecord(stateDirectory, seen).finally(() => recovery?.keeper?.wake()),
    },
    clearance: recovery?.clearance,
    heardAt: () => etcd.heardAt,
    chooseEtcdMember: (primary, signal) => etcd.chooseMember(primary, signal),
    reachesEtcd: (signal) => reachesMostVoters(etcd, signal),
    silentEtcdMembers: (signal) => etcd.silentMembers(ETCD_MEMBER_TIMEOUT, signal),
    // Do not change the etcd leader while `pgcm failover` holds its lock. If that command is killed, the proxies
    // notice it only when the lock's lease expires. A new etcd leader restarts the countdown of every lease, so
    // clients could stay paused for longer. Clusters that share an etcd would push its leader back and forth.
    moveLeader: async (signal, wish) =>
      clusterIn(config['etcd-namespace']) === undefined && (await lock.owner(signal)) === undefined
        ? etcd.moveLeader(signal, wish)
        : undefined,
    dataDirectory: config['postgres-data-dir'],
    ask: ({ api }, signal) => apiOf(api).recordSeen(MEMBER_TIMEOUT, signal),
    etcdEndpoints: config['etcd-endpoints'],
    silence: config['silence-timeout'],
    hang: config['hang-timeout'],
    isolation: config['isolation-timeout'],
    readers: { count: (signal) => countReaders(local, signal), timeout: config['drain-timeout'] },
    strict: config['sync-mode'] === 'strict',
    operations: {
      store: new EtcdOperationStore(etcd),
      journal: new EtcdJournal(etcd),
      hosts: new EtcdHostReports(etcd),
      switchover: async (job, flags) =>
        (await import('../../cli/switchover/switchover-child.js')).runSwitchover(job, flags),
      pauser: async () => new (await import('../../cli/switchover/pause-child.js')).ChildPauser(),
      configurator: new PostgresConfigurator(options),
      memory: { read: () => lastOrder(options), write: (id) => rememberOrder(options, id) },
    },
    backups: { store: backupStore, local: () => (backups ??= loadBackups()) },
    presence: {
      wasOn: async () => isOwnArchive(options, (await storedSettings(options))?.settings['archive_command']),
      parts: () => (presence ??= loadPresence()),
    },
    upgrades: {
      local: () => (upgrade ??= loadUpgrade()),
      mark: { read: () => upgradeMark(options), write: (mark) => markUpgrade(options, mark) },
    },
    onTurn: vitals.watch('running PostgreSQL', STUCK_AFTER + LONGEST_ITERATION),
    log,
  };
}

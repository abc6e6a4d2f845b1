import { randomUUID } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { hostname } from 'node:os';
import { join } from 'node:path';
import type { LocalBackups } from '../../operations/backup/local.js';
import type { PresenceParts } from '../../operations/backup/presence.js';
import { Removals } from '../../member/duties/removals.js';
import type { LocalParts } from '../../managers/registry.js';
import type { ConfigOf } from '../../config/options.js';
import { parseAddress, type Address } from '../../domain/address.js';
import { clusterIn } from '../../domain/cluster/cluster-name.js';
import type { ListedMember } from '../../domain/cluster/coordination.js';
import { MEMBER_NAME } from '../../domain/replication/entitlement.js';
import { PgcmError } from '../../domain/errors.js';
import type { Log } from '../../domain/log.js';
import type { Etcd } from '../../adapters/etcd/client/client.js';
import { memberRegistration } from '../../adapters/etcd/stores/cluster/coordination-store.js';
import { EtcdJournal } from '../../adapters/etcd/stores/operations/journal.js';
import { EtcdLockView } from '../../adapters/etcd/stores/switchover/lock-view.js';
import { EtcdOperationStore } from '../../adapters/etcd/stores/operations/operation-store.js';
import type { NodeApi } from '../../domain/cluster/node-api.js';
import { nodeApi, type ClientIdentity } from '../../adapters/grpc/client.js';
import { listen } from '../../adapters/grpc/listen.js';
import type { PostgresTls } from '../../adapters/postgres/client/login.js';
import { PostgresClients } from '../../adapters/postgres/client/local-clients.js';
import { LocalRoleReader } from '../../adapters/postgres/client/local-role.js';
import { PostgresLoginProbes } from '../../adapters/postgres/client/login-probes.js';
import { PostgresAdmission } from '../../adapters/postgres/process/admission.js';
import { isOwnArchive } from '../../adapters/postgres/archive/backup-archive.js';
import { storedSettings } from '../../adapters/postgres/settings/spec-files.js';
import { PostgresConfigurator } from '../../adapters/postgres/settings/configurator.js';
import {
  lastOrder,
  markUpgrade,
  rememberOrder,
  upgradeMark,
} from '../../adapters/postgres/data/state-files.js';
import { disconnectStandbys } from '../../adapters/postgres/promotion/disconnect.js';
import { finishExchange } from '../../adapters/postgres/disk/exchange.js';
import { allLimits } from '../../adapters/postgres/disk/limits.js';
import { makeFolder, replaceDurably } from '../../adapters/postgres/files.js';
import { DEFAULT_LOG_FILE, type ServerOptions } from '../../adapters/postgres/options.js';
import { askStandby } from '../../adapters/postgres/wal/primary-wal.js';
import { countReaders } from '../../adapters/postgres/process/readers.js';
import { ownAddresses } from '../../setup/host.js';
import { hostStore } from '../../setup/programs/roster.js';
import { PostgresServer } from '../../adapters/postgres/server.js';
import { LastKnownFile } from '../../adapters/postgres/replication/last-known-file.js';
import { PostgresReplication } from '../../adapters/postgres/replication/replication.js';
import { seenRecord, storeSeenRecord } from '../../adapters/postgres/replication/seen-record.js';
import type { LocalUpgrade } from '../../operations/upgrade/local.js';
import { STUCK_AFTER, type Vitals } from '../../util/tasks/vitals.js';
import { ifExists } from '../../util/files/if-exists.js';
import { markFormat, requireKnownFormat } from '../../util/files/state-format.js';
import { replicationOptions } from '../local-postgres.js';
import { backupStoreOf, coordinationStore, entitlementStore } from '../parts.js';
import { buildId } from '../../util/version.js';
import { EtcdHostReports } from '../../adapters/etcd/stores/hosts/host-reports.js';
import { EtcdSortOrderStore } from '../../adapters/etcd/stores/cluster/sort-order-store.js';
import { PostgresCollations } from '../../adapters/postgres/data/collations.js';
import { places } from '../../setup/places.js';
import type { MemberRecovery } from './recovery.js';
import { memberTrials } from '../trials.js';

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
      ...{ server, log },
      readPart: async (api, part, signal) => apiOf(api).upgradeFile?.(part, TRANSFER_TIMEOUT, signal),
    });
  return {
    self,
    listen,
    askStandby: (member, signal) => askStandby(options, member, signal),
    server,
    local: (onEnd) => new LocalRoleReader(local, onEnd),
    disks: { limits: (signal) => allLimits(options, signal), finish: () => finishExchange(options) },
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
      ...{ self, server, coordination, stateDirectory, log },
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

/** @throws PgcmError `usage` if an option is missing */
export function serverOptions(
  config: Omit<
    ConfigOf<'create'>,
    'standby-password' | 'standby-password-file' | 'force' | 'from-backup' | 'to'
  > & {
    readonly 'standby-password'?: string;
  },
): ServerOptions {
  const dataDirectory = config['postgres-data-dir'];
  if (dataDirectory === '') {
    throw new PgcmError(
      'usage',
      'postgres-data-dir is missing: pgcm runs PostgreSQL on this host, and needs its data directory',
    );
  }
  return {
    member: memberName(config),
    dataDirectory,
    binDir: config['postgres-bin-dir'],
    configFile: config['postgres-config-file'],
    logFile: config['postgres-log-file'] || DEFAULT_LOG_FILE,
    stateDirectory: config['agent-state-dir'],
    local: replicationOptions(config, undefined),
    standbyUser: config['standby-user'],
    standbyPassword: config['standby-password'] || undefined,
    standbyConninfo: config['standby-conninfo'],
  };
}

/**
 * Returns the `member-name` option, or the host name if that option is empty. The domain is stripped from the host name
 * unless `cluster-members` lists the fully qualified name.
 */
export function memberName(
  config: { readonly 'member-name': string; readonly 'cluster-members'?: readonly string[] },
  host = hostname(),
): string {
  const isListed = config['cluster-members']?.some((entry) => entry.startsWith(`${host}=`)) === true;
  const name = config['member-name'] || (isListed ? host : host.replace(/\..*/, ''));
  if (MEMBER_NAME.test(name)) return name;
  throw new PgcmError(
    'usage',
    `member-name: ${JSON.stringify(name)} is not a valid name. Use at most 63 characters: letters, digits, dots, underscores and hyphens. Begin with a letter or digit`,
  );
}

export async function thisMember(config: NativeConfig): Promise<ListedMember> {
  const name = memberName(config);
  const listed = config['cluster-members'].find((entry) => entry.startsWith(`${name}=`));
  const address = memberAddress(config['member-address'] || (listed?.slice(name.length + 1) ?? ''));
  const [, port = ''] = /:(\d+)$/.exec(config['bind-address']) ?? [];
  const host = address.includes(':') ? `[${address}]` : address;
  return {
    name,
    host: await hostId(config['agent-state-dir']),
    address,
    port: config['postgres-port'],
    api: `${host}:${port}`,
  };
}

/** @throws PgcmError `usage` if member-address is empty, and this host does not have exactly one IPv4 address */
function memberAddress(given: string): Address {
  if (given !== '') return parseAddress(given);
  const found = ownAddresses();
  const [only, ...others] = found;
  if (only !== undefined && others.length === 0) return parseAddress(only);
  throw new PgcmError(
    'usage',
    `this host has ${found.length === 0 ? 'no IPv4 address' : `several addresses (${found.join(', ')})`}: ` +
      'set member-address to the address at which clients and other members reach this host',
  );
}

/** Returns an id of this host that survives restarts. pgcm uses it to detect two hosts with the same member name. */
async function hostId(stateDirectory: string): Promise<string> {
  const file = join(stateDirectory, 'host');
  const known = (await ifExists(readFile(file, 'utf8')))?.trim();
  if (known !== undefined && known !== '') return known;
  const id = randomUUID();
  await makeFolder(stateDirectory);
  await replaceDurably(file, `${id}\n`);
  return id;
}

import { options, type Config } from '../config/options.js';
import { hostAndPort } from '../domain/address.js';
import { allowedBy } from '../config/network-kinds.js';
import { describeError } from '../domain/errors.js';
import { events } from '../domain/events.js';
import type { Log } from '../domain/log.js';
import { createEtcd, type Etcd, type EtcdOptions } from '../adapters/etcd/client/client.js';
import type { ReadOptions } from '../adapters/etcd/client/watch.js';
import {
  EtcdCoordinationStore,
  type CoordinationStoreOptions,
} from '../adapters/etcd/stores/cluster/coordination-store.js';
import { EtcdEntitlementStore } from '../adapters/etcd/stores/cluster/entitlement-store.js';
import { EtcdPauseRequests } from '../adapters/etcd/stores/switchover/pause-requests.js';
import { EtcdProxyRegistry } from '../adapters/etcd/stores/cluster/proxy-registry.js';
import { EtcdRouteStore } from '../adapters/etcd/stores/cluster/route-store.js';
import { EtcdTopologyStore } from '../adapters/etcd/stores/cluster/topology-store.js';
import type { ClientIdentity } from '../adapters/grpc/client.js';
import type { PostgresTls } from '../adapters/postgres/client/login.js';
import { places, ports } from '../setup/places.js';
import { Certificates, type Pem } from '../util/crypto/certificates.js';
import { readPemFile } from '../util/crypto/pem.js';
import { runServices, type Service } from '../util/tasks/service-group.js';
import { EtcdBackupStore } from '../adapters/etcd/stores/operations/backup-store.js';
import { sealTextsWith } from '../adapters/etcd/stores/stored-texts.js';
import { repositoryKeys } from '../setup/certificates/repository-keys.js';
import { followingRecoveries, installedNotices } from '../operations/recovery/installed.js';
import type { Notices } from '../operations/recovery/notices.js';
import { withStoredMembers } from '../operations/recovery/etcd-members.js';

/** Creates the objects that several commands need, such as the etcd client, from pgcm's options. */

type EtcdConfig = Pick<Config, Extract<keyof Config, `etcd-${string}`>>;

/** The etcd poll interval, in milliseconds, for commands that do not have the option etcd-stream-poll-interval. */
export const POLL_INTERVAL = 60_000;

export function etcdOptions(
  config: Omit<EtcdConfig, 'etcd-stream-poll-interval' | 'etcd-get-timeout'>,
  tls: Pem | undefined,
): EtcdOptions {
  return {
    endpoints: config['etcd-endpoints'],
    namespace: config['etcd-namespace'],
    timeout: config['etcd-timeout'],
    dialTimeout: config['etcd-dial-timeout'],
    keepAliveTime: config['etcd-keep-alive-time'],
    keepAliveTimeout: config['etcd-keep-alive-timeout'].span,
    tls,
    auth:
      config['etcd-user'] === ''
        ? undefined
        : { user: config['etcd-user'], password: config['etcd-password'] },
  };
}

/**
 * Creates the etcd client.
 * @param tls the TLS certificates. By default, this function reads the files named by the options `etcd-tls-*`, but
 * only once. So a daemon passes its own object, which reloads the files when they change.
 * @param known a daemon passes its own object here too, which stores what it learns
 */
export async function openEtcd(
  config: Parameters<typeof etcdOptions>[0],
  log: Log,
  tls?: Pem,
  known?: Notices,
): Promise<Etcd> {
  // The proxy's user may not read these keys, and needs none.
  sealTextsWith(await repositoryKeys().catch(() => []));
  const given = etcdOptions(config, tls ?? (await certificates('etcd', config, log)));
  if (!isOwnEtcd(config)) return createEtcd(given, log);
  return followingRecoveries(
    await withStoredMembers(given, known !== undefined),
    known ?? (await installedNotices(log)),
    log,
  );
}

/** Whether `pgcm init` has created this etcd. */
export const isOwnEtcd = (config: Pick<Config, 'etcd-tls-cert'>): boolean =>
  config['etcd-tls-cert'] === places.cert;

export function routeStore(
  etcd: Etcd,
  config: Pick<Config, 'etcd-postgres-master-key'> & Partial<Pick<Config, 'route-allow'>> & FollowConfig,
  log: Log,
  onTrouble?: () => void,
): EtcdRouteStore {
  const key = config['etcd-postgres-master-key'];
  const allows = allowedBy(config['route-allow'] ?? []);
  return new EtcdRouteStore(etcd, { key, allows, onTrouble, ...followOptions(config) }, log);
}

type FollowConfig = Pick<Config, 'etcd-timeout'> &
  Partial<Pick<Config, 'etcd-stream-poll-interval' | 'etcd-get-timeout'>>;

export function followOptions(config: FollowConfig): ReadOptions {
  return {
    pollInterval: config['etcd-stream-poll-interval'] ?? POLL_INTERVAL,
    getTimeout: config['etcd-get-timeout'] ?? config['etcd-timeout'],
  };
}

export function pauseRequests(etcd: Etcd, config: FollowConfig, log: Log): EtcdPauseRequests {
  return new EtcdPauseRequests(etcd, followOptions(config), log);
}

export function proxyRegistry(etcd: Etcd, config: FollowConfig, log: Log): EtcdProxyRegistry {
  return new EtcdProxyRegistry(etcd, followOptions(config), log);
}

export function topologyStore(
  etcd: Etcd,
  config: Pick<Config, 'etcd-postgres-master-key'> & FollowConfig,
  log: Log,
): EtcdTopologyStore {
  const options = { routeKey: config['etcd-postgres-master-key'], ...followOptions(config) };
  return new EtcdTopologyStore(etcd, options, log);
}

export function entitlementStore(etcd: Etcd, config: FollowConfig, log: Log): EtcdEntitlementStore {
  return new EtcdEntitlementStore(etcd, followOptions(config), log);
}

export function coordinationStore(
  etcd: Etcd,
  config: Partial<Pick<Config, 'etcd-postgres-master-key'>> & FollowConfig,
  log: Log,
  onKeys?: CoordinationStoreOptions['onKeys'],
): EtcdCoordinationStore {
  const options = { masterKey: config['etcd-postgres-master-key'], onKeys, ...followOptions(config) };
  return new EtcdCoordinationStore(etcd, options, log);
}

export const backupStoreOf = (etcd: Etcd): EtcdBackupStore => new EtcdBackupStore(etcd, repositoryKeys);

/**
 * Loads the TLS files given in the options `api-tls-*` or `etcd-tls-*`. Returns undefined if none of these options is
 * set. A daemon can run the returned object as a background task, which reloads the files when they change.
 */
export async function certificates<P extends 'api' | 'etcd'>(
  prefix: P,
  config: { readonly [K in `${P}-tls-${keyof Pem}`]: string },
  log: Log,
): Promise<Certificates | undefined> {
  const path = (file: keyof Pem): string => config[`${prefix}-tls-${file}`];
  const paths = { ca: path('ca'), cert: path('cert'), key: path('key') };
  const isUsed = Object.values(paths).some((value) => value !== '');
  return isUsed ? await Certificates.open(`${prefix}-tls-*`, paths, log) : undefined;
}

/** The TLS settings for TCP connections to PostgreSQL. Returns undefined if TLS is disabled. */
export async function postgresTls(
  config: Pick<Config, 'postgres-tls' | 'postgres-tls-ca'>,
): Promise<PostgresTls | undefined> {
  const { 'postgres-tls': mode, 'postgres-tls-ca': file } = config;
  const ca = file === '' ? undefined : (await readPemFile(file, 'certificate')).pem;
  return mode === 'disable' ? undefined : { mode, ca };
}

/** The certificate and token for requests to the failover API of each node. */
export async function apiIdentity(
  config: Pick<Config, 'api-token' | 'api-tls-ca' | 'api-tls-cert' | 'api-tls-key'>,
  log: Log,
): Promise<ClientIdentity> {
  return { tls: await certificates('api', config, log), token: config['api-token'] || undefined };
}

/**
 * Returns the value of the option failover-api-endpoints. In a native cluster, the default is the endpoints of the
 * members that are registered in etcd. If etcd does not answer, pgcm assumes that the members run on the etcd hosts, as
 * they do in a cluster set up by `pgcm init`.
 * @param known an earlier result, which is better than that assumption
 */
export async function apiEndpoints(
  config: Pick<Config, 'failover-api-endpoints' | 'etcd-endpoints' | 'cluster-manager'> & FollowConfig,
  etcd: Etcd,
  log: Log,
  signal: AbortSignal,
  known?: readonly string[],
): Promise<readonly string[]> {
  const given = config['failover-api-endpoints'];
  const isSet = given !== options['failover-api-endpoints'].default;
  if (isSet || config['cluster-manager'] !== 'native') return given;
  try {
    const { members } = await coordinationStore(etcd, config, log).read(signal);
    return members.length === 0 ? given : members.map(({ api }) => api);
  } catch (error) {
    if (signal.aborted) throw error;
    if (known !== undefined) return known;
    return config['etcd-endpoints'].map((endpoint) => {
      const { hostname } = new URL(endpoint.includes('://') ? endpoint : `http://${endpoint}`);
      return hostAndPort(hostname, ports.api);
    });
  }
}

/**
 * Runs a daemon until the signal is aborted or one of its background tasks (`services`) ends. Logs each task that has
 * failed.
 * @returns the exit status
 */
export async function runDaemon(
  services: readonly (Service | undefined)[],
  log: Log,
  signal: AbortSignal,
): Promise<number> {
  const onStop = (): void => log.info(events.shutdownStart, { reason: describeError(signal.reason) });
  signal.addEventListener('abort', onStop, { once: true });
  const failures = await runServices(
    services.filter((service) => service !== undefined),
    signal,
  );
  for (const { service, error } of failures) {
    log.error(events.serviceFailed, { service, error: describeError(error) });
  }
  log.info(events.shutdownEnd, {});
  return failures.length === 0 ? 0 : 1;
}

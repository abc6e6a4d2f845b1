import type { Etcd } from '../../adapters/etcd/client/client.js';
import { hostAndPort } from '../../domain/address.js';
import { nodeApi } from '../../adapters/grpc/client.js';
import type { Config, ConfigOf } from '../../config/options.js';
import { apiIdentity, coordinationStore } from '../../daemons/parts.js';
import { describeError, hasCode, PgcmError } from '../../domain/errors.js';
import { silentLog } from '../../domain/log.js';
import type { ObservationApi } from '../../domain/observation/api.js';
import { ports } from '../../setup/places.js';
import { CONNECT_LIMIT } from '../../daemons/recovery-contact.js';

export type ObserverConfig = Pick<ConfigOf<'logs'>, keyof ConfigOf<'logs'> & keyof ConfigOf<'clients'>>;

export interface AskedMember {
  readonly name: string;
  readonly api: string;
}

/** What a result lacks. */
export interface Gap {
  readonly host: string;
  readonly code: 'silent' | 'old-release' | 'failed' | 'cut';
  readonly text: string;
}

/** @throws PgcmError `usage` */
export function requireNative(command: string, config: Pick<Config, 'cluster-manager'>): void {
  const manager = config['cluster-manager'];
  if (manager === 'native') return;
  throw new PgcmError(
    'usage',
    `pgcm ${command} needs a native cluster, but cluster-manager is "${manager}" on this host`,
  );
}

/** The logs matter most when etcd is down. The members are then sought on the hosts of etcd. */
export async function listMembers(
  config: ObserverConfig,
  etcd: Etcd,
  signal: AbortSignal,
): Promise<{ readonly members: readonly AskedMember[]; readonly gaps: readonly Gap[] }> {
  try {
    return { members: (await coordinationStore(etcd, config, silentLog).read(signal)).members, gaps: [] };
  } catch (error) {
    signal.throwIfAborted();
    const hosts = config['etcd-endpoints'].map(
      (one) => new URL(one.includes('://') ? one : `http://${one}`).hostname,
    );
    const text = `the members are unknown, so pgcm has asked the hosts of etcd: ${describeError(error)}`;
    const members = [...new Set(hosts)].map((name) => ({ name, api: hostAndPort(name, ports.api) }));
    return { members, gaps: [{ host: 'etcd', code: 'failed', text }] };
  }
}

/**
 * Calls a member on a connection of its own.
 * @throws PgcmError `forbidden` if this host may not ask. Any other failure is a gap.
 */
export async function askMember<T>(
  config: ObserverConfig,
  { name: host, api: endpoint }: AskedMember,
  signal: AbortSignal,
  ask: (api: ObservationApi) => Promise<T>,
): Promise<
  { readonly answer: T; readonly gap?: undefined } | { readonly answer?: undefined; readonly gap: Gap }
> {
  const api = nodeApi(endpoint, await apiIdentity(config, silentLog));
  try {
    // gRPC would wait for a dead host as long as for a slow disk.
    if ((await api.isUp?.(CONNECT_LIMIT, signal)) === false)
      throw new PgcmError('unavailable', `pgcm supervise does not answer on ${endpoint}`);
    return { answer: await ask(api as ObservationApi) };
  } catch (error) {
    signal.throwIfAborted();
    if (hasCode(error, 'forbidden'))
      throw new PgcmError('forbidden', `${host} shows this only to a database host. Run the command on one`);
    if (hasCode(error, 'unsupported'))
      return { gap: { host, code: 'old-release', text: 'it runs an earlier release of pgcm. Upgrade it' } };
    return { gap: { host, code: 'silent', text: describeError(error) } };
  } finally {
    api.close();
  }
}

export const describeGap = ({ host, text }: Gap): string => `Incomplete: ${host}: ${text}`;

import { X509Certificate } from 'node:crypto';
import type { Config } from '../config/options.js';
import { hasCode } from '../domain/errors.js';
import type { NodeApi } from '../domain/cluster/node-api.js';
import type { Limit } from '../domain/time.js';
import { isAppIdentity } from '../setup/join/app-names.js';
import { readPemFile } from '../util/crypto/pem.js';

/** Whether this host has joined with the token for application hosts. Every user can read its certificate. */
export async function isAppHost(config: Pick<Config, 'api-tls-cert'>): Promise<boolean> {
  try {
    const { subject } = new X509Certificate((await readPemFile(config['api-tls-cert'], 'certificate')).pem);
    return isAppIdentity(/^CN=(.*)$/m.exec(subject)?.[1] ?? '');
  } catch {
    // There is no certificate, or another check reports what is wrong with it.
    return false;
  }
}

/** Whether this host logs in to etcd as an application host, which may only read the state of the cluster. */
export const isAppEtcdUser = (config: Pick<Config, 'etcd-tls-cert'>): Promise<boolean> =>
  isAppHost({ 'api-tls-cert': config['etcd-tls-cert'] });

/**
 * Whether the failover API lets this host move the primary. An administrator may have added an application host to
 * api-operators. A probe changes nothing, but needs the same right. The first node that answers decides.
 */
export function isOperator(apis: readonly NodeApi[], timeout: Limit, signal: AbortSignal): Promise<boolean> {
  const ask = async (api: NodeApi): Promise<boolean> => {
    try {
      await api.probe(0, timeout, signal);
      return true;
    } catch (error) {
      if (hasCode(error, 'forbidden')) return false;
      throw error;
    }
  };
  return Promise.any(apis.map(ask)).catch(() => false);
}

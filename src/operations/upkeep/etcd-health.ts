import { PgcmError } from '../../domain/errors.js';
import { EtcdAdmin, type EtcdMember } from '../../adapters/etcd/admin.js';
import type { Etcd } from '../../adapters/etcd/client/client.js';
import { answers, withEtcd } from '../../setup/programs/etcd.js';
import type { ThisHost } from './this-host.js';

export function withMember<T>(
  host: ThisHost,
  { clientUrls }: EtcdMember,
  work: (etcd: Etcd) => Promise<T>,
): Promise<T> {
  return withEtcd(clientUrls.slice(0, 1), { ...host, externalEtcd: undefined }, work);
}

/** Only a member that has caught up with a leader can answer a read. */
export async function works(host: ThisHost, member: EtcdMember): Promise<boolean> {
  if (member.clientUrls.length === 0) return false;
  return withMember(host, member, (etcd) => answers(etcd, host.signal)).catch((error: unknown) => {
    if (!(error instanceof PgcmError) || host.signal.aborted) throw error;
    return false;
  });
}

export async function voters({ etcd, isExternalEtcd, signal }: ThisHost): Promise<readonly EtcdMember[]> {
  return isExternalEtcd
    ? []
    : (await new EtcdAdmin(etcd).members(signal)).filter(({ isLearner }) => !isLearner);
}

/** True on a host that has no vote. */
export async function ownMemberWorks(host: ThisHost): Promise<boolean> {
  const own = (await voters(host)).find(({ name }) => name === host.name);
  return own === undefined || works(host, own);
}

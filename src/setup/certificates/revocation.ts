import type { X509Certificate } from 'node:crypto';
import type { ListedMember } from '../../domain/cluster/coordination.js';
import type { HostRecords } from '../../domain/cluster/hosts.js';
import type { Milliseconds } from '../../domain/time.js';
import { EtcdAdmin } from '../../adapters/etcd/admin.js';
import { runWithDeadline } from '../../util/time/deadline.js';
import { isAppIdentity, isKeyless, keyHash } from '../join/app-names.js';
import { DATABASE_HOST } from './certificates.js';
import { isRemovedApp, type EtcdAccess } from '../programs/roster.js';

/** `pgcm status` must still get its answers while etcd is down. */
const LOOKUP_TIMEOUT: Milliseconds = 500;

/** What a running member knows from etcd. */
export interface KnownHosts {
  readonly records: HostRecords;
  /** Undefined until etcd has answered. */
  readonly members: readonly ListedMember[] | undefined;
}

/**
 * Returns a function that tells whether a certificate from `pgcm init` or `pgcm join` belongs to a removed host. For a
 * database host, the function never waits for etcd, because a promotion needs the API of the other members.
 */
export function revocationCheck(
  { etcd, isExternalEtcd }: Omit<EtcdAccess, 'log'>,
  known: KnownHosts,
): (commonName: string, certificate: X509Certificate) => Promise<boolean> {
  const admin = new EtcdAdmin(etcd);
  const withoutUser = new Set<string>();
  return async (commonName, certificate) => {
    if (commonName === DATABASE_HOST) return isRemovedDatabaseHost(certificate, known);
    if (!isAppIdentity(commonName)) return false;
    if (isRemovedApp(known.records, commonName)) return true;
    if (isExternalEtcd || !isKeyless(commonName)) return false;
    // `pgcm remove` of version 0.1.0 left no record. It only deleted the user.
    const hasUser = await runWithDeadline(
      'looking up a user',
      LOOKUP_TIMEOUT,
      new AbortController().signal,
      (on) => admin.hasUser(commonName, on),
    ).catch(() => !withoutUser.has(commonName));
    withoutUser[hasUser ? 'delete' : 'add'](commonName);
    return !hasUser;
  };
}

/** All database hosts have the same common name. They differ in their other names, and in their keys. */
function isRemovedDatabaseHost(certificate: X509Certificate, { records, members }: KnownHosts): boolean {
  const isFor = ({ name }: { readonly name: string }): boolean =>
    certificate.checkHost(name, { subject: 'never', wildcards: false }) !== undefined;
  const isDatabase = ({ kind }: { readonly kind: string }): boolean => kind === 'database';
  if (members === undefined || !records.removed.filter(isDatabase).some(isFor)) return false;
  const admitted = records.admitted.filter(isDatabase).filter(isFor);
  if (admitted.some(({ key }) => key === keyHash(certificate.publicKey))) return false;
  // A host that version 0.1.0 admitted has no recorded key. Its certificate lists its address.
  return !members.some(
    (member) =>
      isFor(member) &&
      !admitted.some(({ name }) => name === member.name) &&
      certificate.checkIP(member.address) !== undefined,
  );
}

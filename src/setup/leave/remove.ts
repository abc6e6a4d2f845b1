import { MEMBER_NAME } from '../../domain/replication/entitlement.js';
import { PgcmError } from '../../domain/errors.js';
import { UNKNOWN_HOST } from '../../domain/cluster/hosts.js';
import { EtcdAdmin } from '../../adapters/etcd/admin.js';
import { isNamed, keylessIdentity, nameIn } from '../join/app-names.js';
import { dropAbandoned } from '../programs/etcd-members.js';
import type { LeaveOptions } from './leave-options.js';
import { forget, requireOtherPrimary } from './leave.js';
import { hostStore, readRoster, registryOf } from '../programs/roster.js';
import { farewellWarning } from '../../domain/replication/lost-wal.js';
import { EtcdLoginStore } from '../../adapters/etcd/stores/hosts/login-store.js';

/** `namesake` means an application host that had the name of a running database host. The database host stays. */
export type Removed = 'whole' | 'namesake';

export interface RemovalHooks {
  /** Called before etcd can lose a member. The host is shut out by then, because a theft cannot wait. */
  readonly awaitJobs?: () => Promise<void>;
  readonly warn?: (text: string) => void;
}

/**
 * Removes a host from the cluster, and records that it must stay out. It is safe to repeat an interrupted removal.
 * @throws PgcmError `refused` if the host is unknown, still runs pgcm, or is still listed in etcd as the primary
 */
export async function removeHost(
  given: LeaveOptions,
  { awaitJobs, warn }: RemovalHooks = {},
): Promise<Removed> {
  const { name, etcd, isExternalEtcd, log, signal } = given;
  const store = hostStore(given);
  const records = await store.read(signal);
  const roster = await readRoster(given, records, signal);
  const apps = roster.apps.filter((identity) => isNamed(identity, name));
  if (roster.reports.some((report) => report.name === name)) {
    if (apps.length === 0)
      throw new PgcmError(
        'refused',
        `pgcm still runs on ${name}. Run there: pgcm leave. If that host has just failed, try again in 10 s`,
      );
    await revoke(given, apps);
    return 'namesake';
  }
  await requireOtherPrimary(
    given,
    `It cannot be removed until another member has been promoted. Start ${name}. If it is lost for good, run on another member: pgcm recover --dry-run`,
  );
  const databaseHosts = [
    ...roster.databaseHosts,
    ...records.admitted.flatMap((one) => (one.kind === 'database' ? [one.name] : [])),
  ];
  const isDatabase = databaseHosts.includes(name);
  // A host may have left no trace: its entry on the member list can be deleted, and an external etcd knows nothing about
  // the certificates that version 0.1.0 issued. So shut out whoever had this name. A new host is not affected.
  const isTraceless = !isDatabase && apps.length === 0 && MEMBER_NAME.test(name);
  if (isDatabase || isTraceless) {
    const {
      host: identity = UNKNOWN_HOST,
      address = '',
      keptCommits,
    } = roster.members.find((one) => one.name === name) ?? {};
    if (keptCommits !== undefined) warn?.(farewellWarning(keptCommits.text));
    await store.remove({ kind: 'database', name, identity, address }, signal);
    await new EtcdLoginStore(etcd).remove({ kind: 'database', identity: name }, signal);
  }
  await revoke(given, isTraceless && isExternalEtcd ? [keylessIdentity(name)] : apps);
  const proxies = (await registryOf({ etcd, log }).seen(signal)).map(({ id }) => id);
  if (!isDatabase && apps.length === 0 && !proxies.includes(name)) {
    const known = [...new Set([...databaseHosts, ...roster.apps.map(nameIn), ...proxies])].sort().join(', ');
    const anyway = isTraceless ? '. If an earlier host with this name comes back, pgcm keeps it out' : '';
    throw new PgcmError(
      'refused',
      `there is no host ${name}. These hosts belong to the cluster: ${known}${anyway}`,
    );
  }
  if (isDatabase && !isExternalEtcd) {
    await awaitJobs?.();
    await dropAbandoned(etcd, signal);
  }
  await forget(given);
  return 'whole';
}

/** Revokes the certificates and the role of an application host. The record comes first, because it outlasts the user in etcd. */
async function revoke(given: LeaveOptions, identities: readonly string[]): Promise<void> {
  const { name, etcd, isExternalEtcd, signal } = given;
  const store = hostStore(given);
  for (const identity of identities) {
    await store.remove({ kind: 'app', name, identity, address: '' }, signal);
    await new EtcdLoginStore(etcd).remove({ kind: 'app', identity }, signal);
    if (!isExternalEtcd) await new EtcdAdmin(etcd).removeUser(identity, signal);
  }
  await store.release({ kind: 'app', name }, signal);
}

import { slotOf } from '../../domain/replication/entitlement.js';
import { PgcmError } from '../../domain/errors.js';
import type { HostEnrolment, HostRecords } from '../../domain/cluster/hosts.js';
import { EtcdProxyRegistry } from '../../adapters/etcd/stores/cluster/proxy-registry.js';
import { announceAccessChange } from '../../adapters/etcd/stores/cluster/recovery-records.js';
import { appIdentity, isNamed, nameIn, reportName } from './app-names.js';
import { reading } from '../programs/etcd.js';
import { addAppUser } from '../etcd/users.js';
import { hostStore, isRemovedApp, readRoster, type EtcdAccess, type Roster } from '../programs/roster.js';

/**
 * Records that a host belongs to the cluster, and gives an application host its user and its role in etcd. A host may
 * ask again, because it may have been interrupted.
 * @param hasUsedToken whether this host has been admitted with the same token before
 * @throws PgcmError `refused` if the name is taken, or if the host has been removed
 */
export async function enrolHost(
  access: EtcdAccess,
  host: HostEnrolment,
  hasUsedToken: boolean,
  signal: AbortSignal,
): Promise<void> {
  const store = hostStore(access);
  const check = (records: HostRecords): Promise<void> =>
    requireWelcome(access, records, host, hasUsedToken, signal);
  if (host.kind === 'database' || access.isExternalEtcd) return store.admit(host, check, signal);
  // The user in etcd is the only record. There may be thousands of application hosts, and every member reads the others.
  await check(await store.read(signal));
  await addAppUser(access.etcd, appIdentity(host.name, host.key), host.name, signal);
  await announceAccessChange(access.etcd, signal);
}

/** Makes the checks of `enrolHost` for a host that returns, and changes nothing. Such a host replaces no other. */
export async function requireEnrollable(
  access: EtcdAccess,
  host: HostEnrolment,
  signal: AbortSignal,
): Promise<void> {
  await requireWelcome(access, await hostStore(access).read(signal), host, false, signal, false);
}

async function requireWelcome(
  access: EtcdAccess,
  records: HostRecords,
  host: HostEnrolment,
  hasUsedToken: boolean,
  signal: AbortSignal,
  mayReplace = true,
): Promise<void> {
  const { kind, name, key } = host;
  const identity = appIdentity(name, key);
  if (isRemovedApp(records, identity)) {
    throw refused(
      `${name} was removed from the cluster, and needs a new key. Run on ${name}: pgcm leave. Then join again`,
    );
  }
  const roster = await readRoster(access, records, signal);
  const isSame = (one: HostEnrolment): boolean => one.kind === kind && one.name === name && one.key === key;
  if (records.admitted.some(isSame) || (kind === 'app' && roster.apps.includes(identity))) return;
  if (hasUsedToken) {
    throw refused(
      `${name} has already used this token, and was then removed or renamed. For a new token, run on a database host: pgcm token`,
    );
  }
  const other = rivalOf(host, records, roster) ?? (await rivalProxy(access, host, signal));
  if (other === undefined) return;
  const why =
    other === name
      ? `the cluster already has a host named ${name}`
      : `the name ${name} is too similar to that of the host ${other}`;
  const replace = `. If the new host replaces ${other}, first run on a database host: pgcm remove ${other}`;
  throw refused(`${why}. Choose another name with --member-name${mayReplace ? replace : ''}`);
}

/**
 * The host whose proxy has this name. On a database host, that need not be the member's name, and an application host
 * would get the right to its keys. With an external etcd, only its proxy shows a host that version 0.1.0 admitted.
 */
async function rivalProxy(
  { etcd, isExternalEtcd, log }: EtcdAccess,
  { kind, name }: HostEnrolment,
  signal: AbortSignal,
): Promise<string | undefined> {
  if (kind === 'database' && !isExternalEtcd) return undefined;
  const seen = await new EtcdProxyRegistry(etcd, reading, log).seen(signal);
  const rival = seen.find(({ id }) => id.toLowerCase() === name.toLowerCase());
  return rival?.member ?? rival?.id;
}

/**
 * The name of a host that is in the way. No two names may differ only in case. Two database hosts also need different
 * replication slots.
 */
function rivalOf(host: HostEnrolment, { admitted }: HostRecords, roster: Roster): string | undefined {
  const lower = host.name.toLowerCase();
  // A long name is shortened in the key of its report, where it could meet another name.
  const report = reportName(appIdentity(lower, host.key));
  // A machine may replace its own enrolment. Version 0.1.0 leaves it behind in `pgcm leave` and `pgcm remove`.
  const isOwn = ({ name, address }: HostEnrolment): boolean => name === host.name && address === host.address;
  const joining = admitted.filter(
    (one) => one.kind === 'database' && !(host.kind === 'database' && isOwn(one)),
  );
  const database = [...roster.databaseHosts, ...joining.map(({ name }) => name)].find((name) =>
    host.kind === 'database'
      ? slotOf(name) === slotOf(host.name)
      : [lower, report].includes(name.toLowerCase()),
  );
  const app = roster.apps.find((identity) => {
    const other = identity.toLowerCase();
    return isNamed(other, lower) || reportName(other) === report;
  });
  return database ?? (app && (isNamed(app, host.name) ? host.name : nameIn(app)));
}

function refused(text: string): PgcmError {
  return new PgcmError('refused', text);
}

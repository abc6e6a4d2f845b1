import { PgcmError } from '../../domain/errors.js';
import { isRemovedHost } from '../../domain/cluster/hosts.js';
import { EtcdAdmin } from '../../adapters/etcd/admin.js';
import { keys } from '../../adapters/etcd/stores/keys.js';
import { isNamed, reportName } from '../join/app-names.js';
import { forgetUsers } from '../programs/bouncer.js';
import { readSecrets } from '../certificates/cluster-secrets.js';
import { packagedServer } from '../packaging/local.js';
import { killEtcd } from '../programs/etcd.js';
import { handOverEtcd, withOtherMembers } from './leave-etcd.js';
import { deleteState, stopBouncers, stopSupervise, turnOff } from './leave-host.js';
import { untilReadersLeft } from './leave-readers.js';
import { places } from '../places.js';
import { stopPostgres } from '../programs/postmaster.js';
import { hostStore, readRoster, coordinationOf, entitlementOf, registryOf } from '../programs/roster.js';
import { insist, type Step } from '../steps.js';
import type { System } from '../system.js';
import type { LeaveOptions } from './leave-options.js';
import { EtcdHostReports } from '../../adapters/etcd/stores/hosts/host-reports.js';
import { commonNameOf } from '../certificates/certificates.js';
import { EtcdTurnStore } from '../../adapters/etcd/stores/hosts/turn-store.js';
import { EtcdLoginStore } from '../../adapters/etcd/stores/hosts/login-store.js';
import { closeSharedIfUnused } from '../roles/logins.js';
import { appLogin } from '../roles/own-login.js';
import { platform } from '../../util/this-platform.js';

/** @throws PgcmError with the code `refused` if the host is the primary, or is being promoted */
export async function requireOtherPrimary(
  { name, etcd, log, signal }: LeaveOptions,
  advice: string,
): Promise<void> {
  const record = await entitlementOf({ etcd, log }).read(signal);
  if (record.kind !== 'record') return;
  const { primary, claim } = record.record;
  if (primary !== name && claim?.member !== name) return;
  throw new PgcmError('refused', `${name} is the primary of the cluster. ${advice}`);
}

/**
 * Deletes the etcd keys that list a host as a database node or proxy. If pgcm manages etcd, also removes the host's
 * etcd member.
 */
export async function forget({ name, etcd, isExternalEtcd, log, signal }: LeaveOptions): Promise<void> {
  await new EtcdLoginStore(etcd).remove({ kind: 'database', identity: name }, signal);
  await hostStore({ etcd, log }).release({ kind: 'database', name }, signal);
  await coordinationOf({ etcd, log }).unlist(name, signal);
  const registry = registryOf({ etcd, log });
  const beside = (await registry.seen(signal)).filter(({ member }) => member === name).map(({ id }) => id);
  for (const id of new Set([name, ...beside])) {
    // Delete the proxy's registration instead of waiting for its lease to expire. A running proxy can keep renewing
    // the lease even after its etcd user has been removed.
    await etcd.repeatableTxn({ compare: [], then: [{ delete: keys.proxies + id }] }, signal);
    await registry.forget(id, signal);
  }
  await new EtcdHostReports(etcd).remove(name, signal);
  await new EtcdTurnStore(etcd).release(name, signal);
  await closeSharedIfUnused({ etcd, isExternalEtcd, log }, signal);
  if (isExternalEtcd) return;
  const admin = new EtcdAdmin(etcd);
  const isRemoved = async (): Promise<boolean> => {
    const member = (await admin.members(signal)).find((one) => one.name === name);
    if (member !== undefined) await admin.remove(member, signal);
    // etcd serves nothing for some seconds while it closes its connections to a dead member. The removal is complete
    // only when a read works again, so that the next step does not fail.
    await hostStore({ etcd, log }).read(signal);
    return true;
  };
  // Retry, because etcd refuses to remove members for a few seconds after any etcd member has started.
  await insist(`removing ${name} from the members of etcd`, 60_000, isRemoved, 'See: pgcm status', signal);
}

/** Whether `pgcm remove` has removed this database host. Its name may then belong to another host. */
export async function wasRemoved(
  given: Pick<LeaveOptions, 'etcd' | 'log' | 'signal'>,
  system: Pick<System, 'read'>,
): Promise<boolean> {
  const id = (await system.read(places.hostId))?.trim();
  return id !== undefined && isRemovedHost(await hostStore(given).read(given.signal), id);
}

export async function isNameInUse(given: LeaveOptions): Promise<boolean> {
  const { name, signal } = given;
  const records = await hostStore(given).read(signal);
  const { databaseHosts, apps } = await readRoster(given, records, signal);
  const names = [...databaseHosts, ...records.admitted.map((one) => one.name)];
  return names.includes(name) || apps.some((identity) => isNamed(identity, name));
}

/**
 * Returns the steps of `pgcm leave`, for any host but the last database host.
 * @param data the path of the data directory, or '' on an application host
 */
export function leaveSteps(given: LeaveOptions, data: string, system: System): readonly Step[] {
  const { isExternalEtcd, signal } = given;
  const remove: Step = {
    what: 'delete the certificate, the passwords and the configuration of this host',
    run: async () => {
      const secrets = await readSecrets(system);
      if (secrets !== undefined) await packagedServer.endGuard(system, secrets);
      if ((await system.read(places.bouncerTemplate)) !== undefined) await forgetUsers(system);
      await system.removeFolders(['/etc/pgcm', places.tokens, places.proxyState]);
    },
  };
  const stop = stopBouncers(system);
  const stopApp: Step['run'] = async (report) => {
    await stop.run(report);
    const cert = await system.read(places.cert);
    // An application host can leave without etcd. `pgcm remove` deletes the report too.
    if (cert === undefined) return;
    await new EtcdHostReports(given.etcd)
      .remove(reportName(commonNameOf(cert)), signal)
      .catch(() => undefined);
    await appLogin({ ...given, system })({ state: 'left' }).catch((error: unknown) => {
      if (!(error instanceof PgcmError) || signal.aborted) throw error;
      report(`no database host has confirmed the end of its role, which pgcm remove also revokes\n`);
    });
  };
  if (data === '') return [{ ...stop, run: stopApp }, remove];
  return [
    {
      what: 'check that the cluster works without this host',
      run: async () => {
        if (await wasRemoved(given, system)) {
          // Its etcd restarts every second, and each start cancels a stop of the units that it wants.
          if (!isExternalEtcd) await killEtcd(system);
          return;
        }
        await requireOtherPrimary(
          given,
          `Move the primary first: pgcm failover. To give the database back to ${platform.postgresService}, let all other database hosts leave first`,
        );
        if (!isExternalEtcd) await handOverEtcd(given, system);
      },
    },
    stop,
    {
      what: 'stop PostgreSQL',
      run: async () => {
        await stopSupervise(system);
        await untilReadersLeft(system, data, signal);
        await stopPostgres(system, data);
      },
    },
    { what: 'remove this host from etcd', run: () => leaveEtcd(given, system) },
    remove,
    {
      what: `delete ${places.state}, and keep the data in ${data}`,
      run: async (report) => {
        const spooled = await deleteState(system, data);
        if (spooled !== undefined) report(`${spooled}\n`);
      },
    },
  ];
}

export async function leaveEtcd(given: LeaveOptions, system: System): Promise<void> {
  const { etcd, isExternalEtcd, signal } = given;
  const isRemoved = await wasRemoved(given, system);
  if (isRemoved) {
    // Even a removed host has keys to delete, because its proxy has registered again.
    if (!(await isNameInUse(given))) await forget(given);
  } else if (isExternalEtcd) {
    await forget(given);
  } else {
    // If this host is the etcd leader, move the leadership to another host first. Removing the leader would block
    // etcd writes for some seconds.
    await etcd.moveLeader(signal);
    await withOtherMembers(given, system, (other) => forget({ ...given, etcd: other }));
  }
  if (isExternalEtcd) return;
  await (isRemoved ? killEtcd(system) : turnOff(system, 'pgcm-etcd'));
  // The old etcd data would prevent this host from joining the cluster again.
  await system.removeFolders([`${places.etcdData}/member`]);
}

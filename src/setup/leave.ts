import { PgcmError } from '../domain/errors.js';
import type { Log } from '../domain/log.js';
import { EtcdAdmin } from '../etcd/admin.js';
import type { Etcd } from '../etcd/client/client.js';
import { EtcdCoordinationStore } from '../etcd/stores/coordination-store.js';
import { EtcdEntitlementStore } from '../etcd/stores/entitlement-store.js';
import { keys } from '../etcd/stores/keys.js';
import { EtcdProxyRegistry } from '../etcd/stores/proxy-registry.js';
import { appHost } from './certificates.js';
import { reading } from './etcd.js';
import { places } from './places.js';
import { until, type Step } from './steps.js';
import type { System } from './system.js';

export interface LeaveOptions {
  readonly name: string;
  readonly etcd: Etcd;
  /**
   * Whether etcd is managed by the administrator rather than by pgcm. If so, pgcm leaves etcd's members and users
   * alone.
   */
  readonly isExternalEtcd: boolean;
  readonly log: Log;
  readonly signal: AbortSignal;
}

/** @throws PgcmError with the code `refused` if the host is the primary, or is being promoted */
async function requireOtherPrimary({ name, etcd, log, signal }: LeaveOptions, advice: string): Promise<void> {
  const record = await new EtcdEntitlementStore(etcd, reading, log).read(signal);
  if (record.kind !== 'record') return;
  const { primary, claim } = record.record;
  if (primary !== name && claim?.member !== name) return;
  throw new PgcmError('refused', `${name} is the primary of the cluster. ${advice}`);
}

/**
 * Deletes the etcd keys that list a host as a database node or proxy. If pgcm manages etcd, also removes the host's
 * etcd user and etcd member.
 */
async function forget({ name, etcd, isExternalEtcd, log, signal }: LeaveOptions): Promise<void> {
  await new EtcdCoordinationStore(etcd, reading, log).unlist(name, signal);
  const admin = new EtcdAdmin(etcd);
  if (!isExternalEtcd) await admin.removeUser(appHost(name), signal);
  // Delete the proxy's registration instead of waiting for its lease to expire. A running proxy can keep renewing the
  // lease even after its etcd user has been removed.
  await etcd.repeatableTxn({ compare: [], then: [{ delete: keys.proxies + name }] }, signal);
  await new EtcdProxyRegistry(etcd, reading, log).forget(name, signal);
  if (isExternalEtcd) return;
  const isRemoved = async (): Promise<boolean> => {
    const member = (await admin.members(signal)).find((one) => one.name === name);
    if (member !== undefined) await admin.remove(member, signal);
    return true;
  };
  // Retry, because etcd refuses to remove members for a few seconds after any etcd member has started.
  await until(`removing ${name} from the members of etcd`, 60_000, isRemoved, 'See: pgcm status', signal);
}

/** Returns the steps of `pgcm leave`. `data` is the path of the data directory, or '' on an application host. */
export function leaveSteps(given: LeaveOptions, data: string, system: System): readonly Step[] {
  const { etcd, isExternalEtcd, signal } = given;
  const off = (...units: readonly string[]): Promise<string> =>
    system.run('systemctl', ['disable', '--now', '--quiet', ...units]);
  const proxy: Step = {
    what: 'stop PgBouncer and pgcm proxy',
    run: async () => {
      await off('pgcm-proxy', 'pgbouncer', 'pgcm-renew.timer');
    },
  };
  const remove: Step = {
    what: 'delete the certificate, the passwords and the configuration of this host',
    run: async () => {
      await system.run('rm', ['-rf', '/etc/pgcm', places.tokens]);
    },
  };
  if (data === '') return [proxy, remove];
  return [
    {
      what: 'check that another host is the primary',
      run: () => requireOtherPrimary(given, 'Move the primary first: pgcm failover'),
    },
    proxy,
    {
      what: 'stop PostgreSQL',
      run: async () => {
        await off('pgcm-supervise', 'pgcm-join.socket');
        const version = (await system.read(`${data}/PG_VERSION`))?.trim() ?? '';
        const control = (command: string): Promise<boolean> =>
          system.succeeds(`/usr/lib/postgresql/${version}/bin/pg_ctl`, [command, '-D', data], {
            as: 'postgres',
          });
        if ((await control('stop')) || !(await control('status'))) return;
        throw new PgcmError(
          'timed-out',
          `PostgreSQL in ${data} did not stop within a minute. Run pgcm leave again`,
        );
      },
    },
    {
      what: 'remove this host from etcd',
      run: async () => {
        // If this host is the etcd leader, move the leadership to another host first. Removing the leader would block
        // etcd writes for some seconds.
        if (!isExternalEtcd) await etcd.moveLeader(signal);
        await forget(given);
        if (isExternalEtcd) return;
        await off('pgcm-etcd');
        // The old etcd data would prevent this host from joining the cluster again.
        await system.run('rm', ['-rf', `${places.etcdData}/member`]);
      },
    },
    remove,
    {
      what: `delete /var/lib/pgcm, and keep the data in ${data}`,
      run: async () => {
        await system.run('rm', ['-rf', '/var/lib/pgcm']);
      },
    },
  ];
}

/**
 * Removes a lost host from the cluster. Throws a PgcmError with the code `refused` if the host is unknown, still runs
 * pgcm, or is still listed in etcd as the primary.
 */
export async function removeHost(given: LeaveOptions): Promise<void> {
  const { name, etcd, isExternalEtcd, log, signal } = given;
  const { members, reports } = await new EtcdCoordinationStore(etcd, reading, log).read(signal);
  if (reports.some((report) => report.name === name)) {
    throw new PgcmError('refused', `pgcm still runs on ${name}. Run there: pgcm leave`);
  }
  const inEtcd = isExternalEtcd ? [] : await new EtcdAdmin(etcd).members(signal);
  const known = new Set([
    ...[...members, ...inEtcd].map((one) => one.name),
    ...(await new EtcdProxyRegistry(etcd, reading, log).seen(signal)).map(({ id }) => id),
  ]);
  if (!known.has(name)) {
    throw new PgcmError(
      'refused',
      `there is no host ${name}. These hosts belong to the cluster: ${[...known].sort().join(', ')}`,
    );
  }
  await requireOtherPrimary(
    given,
    `It cannot be removed until another member has been promoted. Start ${name}, or see "All members that may be promoted are lost" in docs/troubleshooting.md`,
  );
  await forget(given);
}

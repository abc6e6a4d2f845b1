import { PgcmError } from '../../domain/errors.js';
import { EtcdAdmin } from '../../adapters/etcd/admin.js';
import { createEtcd, type Etcd } from '../../adapters/etcd/client/client.js';
import { sharedGrants } from '../../adapters/etcd/rights.js';
import { DATABASE_HOST } from '../certificates/certificates.js';
import { etcdSettings, peerUrl, type EtcdStart } from './configuration.js';
import { chooseFirstEtcd } from '../etcd/binary.js';
import type { Host } from '../host.js';
import type { InitOptions } from '../init/init-options.js';
import { places } from '../places.js';
import { insist } from '../steps.js';
import { worldReadable, type System } from '../system.js';
import { keys } from '../../adapters/etcd/stores/keys.js';

export const UNIT = 'pgcm-etcd';
export const LOG_ADVICE = `Look at its log: journalctl --unit ${UNIT}`;

/** The etcd role that all application hosts share. Each also has one of its own: see ../etcd/users.ts. */
export const APP_ROLE = 'pgcm-app';

/** The poll interval and the timeout for reads from etcd. */
export const reading = { pollInterval: 60_000, getTimeout: 5_000 };

/** Connects to etcd with the certificate of this host, and closes the connection after `work`. */
export async function withEtcd<T>(
  endpoints: readonly string[],
  given: Pick<InitOptions, 'system' | 'log' | 'externalEtcd'>,
  work: (etcd: Etcd) => Promise<T>,
): Promise<T> {
  const etcd = await (given.externalEtcd?.open() ?? connect(endpoints, given));
  try {
    return await work(etcd);
  } finally {
    etcd.close();
  }
}

async function connect(
  endpoints: readonly string[],
  { system, log }: Pick<InitOptions, 'system' | 'log'>,
): Promise<Etcd> {
  const read = async (path: string): Promise<Buffer> => Buffer.from((await system.read(path)) ?? '');
  const tls = { ca: await read(places.ca), cert: await read(places.cert), key: await read(places.key) };
  const limits = { timeout: 5_000, dialTimeout: 3_000, keepAliveTime: 30_000, keepAliveTimeout: 5_000 };
  return createEtcd({ endpoints, namespace: '', ...limits, tls }, log);
}

/** Stops the etcd service that Debian's package starts, because pgcm-etcd needs the same port. */
export async function stopDebiansEtcd(system: System): Promise<void> {
  if (!(await system.succeeds('systemctl', ['is-active', '--quiet', 'etcd']))) return;
  const list = ['--endpoints=http://127.0.0.1:2379', 'get', '', '--prefix', '--keys-only', '--limit=1'];
  const found = await system.run('env', ['ETCDCTL_API=3', 'etcdctl', ...list]);
  if (found !== '') {
    throw new PgcmError(
      'refused',
      'etcd.service on this host contains data, and uses port 2379. pgcm-etcd.service needs this port. ' +
        'If nobody needs this data, run: systemctl disable --now etcd',
    );
  }
  await system.run('systemctl', ['disable', '--now', '--quiet', 'etcd']);
}

/** Turns off a member of etcd whose data is no longer needed. Without a majority, a regular stop hangs for 90 s. */
export async function killEtcd(system: System): Promise<void> {
  await system.run('systemctl', ['disable', '--quiet', UNIT]);
  await system.run('systemctl', ['stop', '--no-block', UNIT]);
  await system.succeeds('systemctl', ['kill', '--signal=KILL', UNIT]);
  await system.run('systemctl', ['stop', UNIT]);
  await system.succeeds('systemctl', ['reset-failed', UNIT]);
}

/**
 * Starts etcd on this host, now and at every boot.
 * @param isNew whether this member has never run. Only then does the unit start without data.
 */
export async function startEtcd(
  system: System,
  isNew: boolean,
  untilStarted: () => Promise<void>,
): Promise<void> {
  try {
    // A purge of Debian's etcd deletes the user that this unit runs as, unless the unit is running.
    await system.succeeds('systemd-sysusers', ['pgcm.conf']);
    if (isNew) await system.write(places.etcdIsNew, '', worldReadable);
    await system.enable(UNIT);
    await untilStarted();
  } finally {
    await system.removeFile(places.etcdIsNew);
  }
}

/** Creates a single-member etcd cluster, or reuses the one from an earlier run of `pgcm init`. */
export async function startFirstMember(
  etcd: Etcd,
  system: System,
  host: Host,
  signal: AbortSignal,
): Promise<void> {
  const start: EtcdStart = { host, members: [`${host.name}=${peerUrl(host.address)}`], state: 'new' };
  await chooseFirstEtcd(system);
  const known = await system.read(places.etcdSettings);
  if (known === undefined) await system.write(places.etcdSettings, etcdSettings(start), worldReadable);
  const isNew = known === undefined || known === etcdSettings(start);
  await startEtcd(system, isNew, () =>
    insist('starting etcd', 30_000, () => answers(etcd, signal), LOG_ADVICE, signal),
  );
  if (!isNew) return;
  // Set the initial cluster state to `existing`. Otherwise, etcd would bootstrap a second cluster if this host lost its
  // etcd data.
  await system.write(places.etcdSettings, etcdSettings({ ...start, state: 'existing' }), worldReadable);
}

/** @throws PgcmError if etcd does not answer */
export async function answers(etcd: Etcd, signal: AbortSignal): Promise<boolean> {
  await etcd.get(keys.topology, signal);
  return true;
}

/** Enables authentication in etcd: every client needs a certificate from this cluster's CA. */
export async function createUsers(etcd: Etcd, signal: AbortSignal): Promise<void> {
  const admin = new EtcdAdmin(etcd);
  // A repeated `pgcm init` must not take a right away from hosts that have yet to get their own.
  const granted = (await admin.roles(signal)).includes(APP_ROLE)
    ? await admin.grantsOf(APP_ROLE, signal)
    : [];
  const missing = sharedGrants.filter(({ key }) => !granted.some((one) => one.key === key));
  await admin.addRole(APP_ROLE, missing, signal);
  // etcd requires a user with the name root. Nobody can log in as root, because no certificate has this name.
  for (const user of ['root', DATABASE_HOST]) await admin.addUser(user, 'root', signal);
  await admin.enableAuthentication(signal);
}

/** The client of etcd works with one good address, so a mistyped one would show only after the loss of a host. */
export async function silentEndpoints(etcd: Etcd, signal: AbortSignal): Promise<readonly string[]> {
  const silent = await etcd.silentMembers(reading.getTimeout, signal);
  return silent.length === 0
    ? []
    : [`etcd does not answer at ${silent.join(', ')}. Correct etcd-endpoints, or repair that member of etcd`];
}

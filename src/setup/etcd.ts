import { PgcmError } from '../domain/errors.js';
import { EtcdAdmin, type EtcdMember } from '../etcd/admin.js';
import { createEtcd, type Etcd } from '../etcd/client/client.js';
import { Lease } from '../etcd/client/lease.js';
import { appHostRights } from '../etcd/rights.js';
import { DATABASE_HOST } from './certificates.js';
import { etcdSettings, peerUrl, type EtcdStart } from './configuration.js';
import type { Host } from './host.js';
import type { InitOptions } from './init.js';
import { places } from './places.js';
import { until } from './steps.js';
import { worldReadable, type System } from './system.js';

const UNIT = 'pgcm-etcd';
const LOG_ADVICE = `Look at its log: journalctl --unit ${UNIT}`;

/** The etcd role of application hosts. */
export const APP_ROLE = 'pgcm-app';

/**
 * The target number of etcd members. With three members, etcd keeps working if one is lost. More members would only
 * slow down writes.
 */
const TARGET_MEMBERS = 3;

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

/** Creates a single-member etcd cluster, or reuses the one from an earlier run of `pgcm init`. */
export async function startFirstMember(
  etcd: Etcd,
  system: System,
  host: Host,
  signal: AbortSignal,
): Promise<void> {
  const start: EtcdStart = { host, members: [`${host.name}=${peerUrl(host.address)}`], state: 'new' };
  const known = await system.read(places.etcdSettings);
  if (known === undefined) await system.write(places.etcdSettings, etcdSettings(start), worldReadable);
  await system.enable(UNIT);
  await until('starting etcd', 30_000, () => answers(etcd, signal), LOG_ADVICE, signal);
  if (known !== undefined && known !== etcdSettings(start)) return;
  // Set the initial cluster state to `existing`. Otherwise, etcd would bootstrap a second cluster if this host lost its
  // etcd data.
  await system.write(places.etcdSettings, etcdSettings({ ...start, state: 'existing' }), worldReadable);
}

/** @throws PgcmError if etcd does not answer */
export async function answers(etcd: Etcd, signal: AbortSignal): Promise<boolean> {
  await etcd.get('/pgcm/topology', signal);
  return true;
}

/**
 * Enables authentication in etcd: every client needs a certificate from this cluster's CA. Application hosts get only
 * the permissions that a proxy needs.
 */
export async function createUsers(etcd: Etcd, signal: AbortSignal): Promise<void> {
  const admin = new EtcdAdmin(etcd);
  await admin.addRole(APP_ROLE, appHostRights, '/master', signal);
  // etcd requires a user with the name root. Nobody can log in as root, because no certificate has this name.
  for (const user of ['root', DATABASE_HOST]) await admin.addUser(user, 'root', signal);
  await admin.enableAuthentication(signal);
}

/**
 * Runs `work` under a lock, so that only one host at a time changes the etcd membership. If this process dies, the lock
 * expires after 30 s.
 */
async function withJoinLock<T>(
  etcd: Etcd,
  name: string,
  signal: AbortSignal,
  work: () => Promise<T>,
): Promise<T> {
  const key = '/pgcm/joining';
  const lease = await Lease.grant(etcd, 30, signal);
  const take = { compare: [{ key, modRevision: 0n }], then: [{ put: key, value: name, lease: lease.id }] };
  const isOwn = async (): Promise<boolean> => {
    await etcd.repeatableTxn(take, signal);
    return (await etcd.get(key, signal)).kv?.lease === lease.id;
  };
  const advice = `To see which host is joining: etcdctl get ${key}`;
  try {
    await until('waiting for another host to finish joining', 600_000, isOwn, advice, signal);
    return await work();
  } finally {
    await lease.release(signal);
  }
}

/**
 * Adds this host to etcd, unless etcd has enough members.
 *
 * With two voting members, the loss of either one would stop etcd. So the second host joins as a learner, which
 * receives the data but does not vote. It becomes a voting member when the third host joins.
 * @returns whether etcd runs on this host
 */
export function joinEtcd(etcd: Etcd, given: InitOptions): Promise<boolean> {
  return withJoinLock(etcd, given.host.name, given.signal, () => addMember(etcd, given));
}

async function addMember(etcd: Etcd, given: InitOptions): Promise<boolean> {
  const { system, host, signal } = given;
  const admin = new EtcdAdmin(etcd);
  const url = peerUrl(host.address);
  const isThis = (member: EtcdMember): boolean => member.peerUrls.includes(url);
  let members: readonly EtcdMember[] = [];
  const isAdded = async (): Promise<boolean> => {
    members = await admin.members(signal);
    if (members.some(isThis) || members.length >= TARGET_MEMBERS) return true;
    // etcd accepts only one learner. So the existing learner must become a voting member before this host can be added.
    await letLearnerVote(members, given);
    await admin.addLearner(url, signal);
    return false;
  };
  const lookElsewhere = `Look at the log of etcd on the other database hosts: journalctl --unit ${UNIT}`;
  await until(`adding ${host.name} to etcd`, 120_000, isAdded, lookElsewhere, signal);
  if (!members.some(isThis)) return false;

  const started = members.flatMap((member) =>
    member.peerUrls.map((peer) => `${isThis(member) ? host.name : member.name}=${peer}`),
  );
  const settings = etcdSettings({ host, members: started, state: 'existing' });
  await system.write(places.etcdSettings, settings, worldReadable);
  await system.enable(UNIT);
  const hasStarted = async (): Promise<boolean> =>
    (await admin.members(signal)).some((member) => isThis(member) && member.name !== '');
  await until('starting etcd', 60_000, hasStarted, LOG_ADVICE, signal);
  if (members.length < TARGET_MEMBERS) return true;
  const votes = async (): Promise<boolean> => {
    await letLearnerVote(await admin.members(signal), given);
    return true;
  };
  await until(`waiting until etcd on ${host.name} has all data`, 120_000, votes, LOG_ADVICE, signal);
  return true;
}

/**
 * Promotes the etcd learner, if there is one, to a voting member. etcd refuses this while the learner is still catching
 * up, and for a few seconds after a membership change. So the caller must retry.
 */
async function letLearnerVote(members: readonly EtcdMember[], given: InitOptions): Promise<void> {
  const learner = members.find(({ isLearner }) => isLearner);
  if (learner === undefined) return;
  // The request must go directly to the etcd leader. Any voting member can be the leader, so pass all their addresses.
  const endpoints = members.flatMap(({ isLearner, clientUrls }) => (isLearner ? [] : clientUrls));
  await withEtcd(endpoints, given, (etcd) => new EtcdAdmin(etcd).promote(learner, given.signal));
}

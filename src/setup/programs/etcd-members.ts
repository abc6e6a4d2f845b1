import { hostname } from 'node:os';
import { PgcmError } from '../../domain/errors.js';
import type { Milliseconds } from '../../domain/time.js';
import { EtcdAdmin, type EtcdMember } from '../../adapters/etcd/admin.js';
import type { Etcd } from '../../adapters/etcd/client/client.js';
import { Lease } from '../../adapters/etcd/client/lease.js';
import { announceAccessChange } from '../../adapters/etcd/stores/cluster/recovery-records.js';
import { etcdSettings, peerUrl } from './configuration.js';
import { killEtcd, LOG_ADVICE, silentEndpoints, startEtcd, UNIT, withEtcd } from './etcd.js';
import { chooseEtcdBeside } from '../etcd/upgrade.js';
import type { Host } from '../host.js';
import type { InitOptions } from '../init/init-options.js';
import { places, ports } from '../places.js';
import { insist } from '../steps.js';
import { worldReadable, type System } from '../system.js';
import { joinLockKey } from '../../adapters/etcd/stores/keys.js';

/**
 * The target number of etcd members. With three members, etcd keeps working if one is lost. More members would only
 * slow down writes.
 */
export const TARGET_MEMBERS = 3;

const ANSWER_TIMEOUT: Milliseconds = 5_000;

const LOOK_ELSEWHERE = `Look at the log of etcd on the other database hosts: journalctl --unit ${UNIT}`;

type Access = Pick<InitOptions, 'system' | 'log' | 'externalEtcd' | 'signal'>;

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
  const key = joinLockKey;
  const lease = await Lease.grant(etcd, 30, signal);
  const take = { compare: [{ key, modRevision: 0n }], then: [{ put: key, value: name, lease: lease.id }] };
  const isOwn = async (): Promise<boolean> => {
    await etcd.repeatableTxn(take, signal);
    return (await etcd.get(key, signal)).kv?.lease === lease.id;
  };
  const advice = 'Look for a pgcm join that hangs on another host, and terminate it';
  try {
    await insist('waiting for another host to finish joining', 600_000, isOwn, advice, signal);
    return await work();
  } finally {
    await lease.release(signal);
  }
}

/** A host holds the join lock until its member has started. So under that lock, such a member has been given up. */
const neverStarted = ({ name, isLearner }: EtcdMember): boolean => isLearner && name === '';

/** Removes the members that a failed `pgcm join` has left behind. They have no name by which one could remove them. */
export async function dropAbandoned(etcd: Etcd, signal: AbortSignal): Promise<void> {
  const admin = new EtcdAdmin(etcd);
  if (!(await admin.members(signal)).some(neverStarted)) return;
  const areRemoved = async (): Promise<boolean> => {
    for (const member of (await admin.members(signal)).filter(neverStarted))
      await admin.remove(member, signal);
    return true;
  };
  await withJoinLock(etcd, hostname(), signal, () =>
    insist('removing a member of etcd that never started', 60_000, areRemoved, LOOK_ELSEWHERE, signal),
  );
}

/**
 * Adds this host to etcd, unless etcd has enough members.
 *
 * With two voting members, the loss of either one would stop etcd. So the second host joins as a learner, which
 * receives the data but does not vote. It becomes a voting member when the third host joins.
 * @returns whether etcd runs on this host
 */
export function joinEtcd(etcd: Etcd, given: InitOptions): Promise<boolean> {
  return withJoinLock(etcd, given.host.name, given.signal, async () => {
    const { host, signal } = given;
    const admin = new EtcdAdmin(etcd);
    const members = await takeSeat(admin, given);
    if (!members.some((member) => isOf(host, member))) return false;
    await startMember(admin, members, given);
    const votes = async (): Promise<boolean> => {
      await letLearnerVote(await admin.members(signal), given);
      return true;
    };
    if (members.length >= TARGET_MEMBERS)
      await insist(`waiting until etcd on ${host.name} has all data`, 120_000, votes, LOG_ADVICE, signal);
    await announceAccessChange(etcd, signal);
    return true;
  });
}

const isOf = ({ address }: Host, { peerUrls }: EtcdMember): boolean => peerUrls.includes(peerUrl(address));

/** Puts this host on etcd's list of members, if there is room. @returns that list */
async function takeSeat(admin: EtcdAdmin, given: InitOptions): Promise<readonly EtcdMember[]> {
  const { system, host, signal } = given;
  let members: readonly EtcdMember[] = [];
  const isSettled = async (): Promise<boolean> => {
    members = await admin.members(signal);
    refuseRival(members, host);
    if (members.some((member) => isOf(host, member))) return true;
    const abandoned = members.find(neverStarted);
    if (abandoned !== undefined) {
      await admin.remove(abandoned, signal);
      return false;
    }
    if (members.length < TARGET_MEMBERS) await chooseEtcdBeside(members, given);
    // etcd accepts only one learner, so the existing one must vote before this host can be added. If etcd is full, that
    // learner belongs to a join that was interrupted just before this step.
    await letLearnerVote(members, given);
    await setOldMemberAside(system);
    if (members.length >= TARGET_MEMBERS) return true;
    await admin.addLearner(peerUrl(host.address), signal);
    return false;
  };
  await insist(`adding ${host.name} to etcd`, 120_000, isSettled, LOOK_ELSEWHERE, signal);
  return members;
}

/** The join service checks only the name, and not the address. */
function refuseRival(members: readonly EtcdMember[], host: Host): void {
  const rival = members.find(
    (member) => member.name !== '' && isOf(host, member) !== (member.name === host.name),
  );
  if (rival === undefined) return;
  const why =
    rival.name === host.name
      ? `the member at ${rival.peerUrls.join(', ')} already has this name. Choose another name with --member-name`
      : `the member ${rival.name} already has the address ${host.address}`;
  throw new PgcmError(
    'refused',
    `cannot add ${host.name} to etcd: ${why}. If this host replaces ${rival.name}, first run on a database host: pgcm remove ${rival.name}`,
  );
}

/** After an earlier attempt, this host may have the data of a member that etcd has removed. etcd cannot start with it. */
export async function setOldMemberAside(system: System): Promise<void> {
  await killEtcd(system);
  const data = `${places.etcdData}/member`;
  if (!(await system.succeeds('test', ['-e', data]))) return;
  await system.move(data, `${data}.before-join`);
}

async function startMember(
  admin: EtcdAdmin,
  members: readonly EtcdMember[],
  given: InitOptions,
): Promise<void> {
  const { system, host, signal } = given;
  const isNew = members.some((member) => isOf(host, member) && neverStarted(member));
  if (!isNew && !(await system.succeeds('test', ['-e', `${places.etcdData}/member`])))
    throw new PgcmError(
      'refused',
      `cannot start etcd on ${host.name}, because its data in ${places.etcdData} is missing. Run: pgcm repair-etcd. ` +
        `If this host has never finished joining, run on another database host: pgcm remove ${host.name}`,
    );
  const all = members.flatMap((member) =>
    member.peerUrls.map((peer) => `${isOf(host, member) ? host.name : member.name}=${peer}`),
  );
  await system.write(
    places.etcdSettings,
    etcdSettings({ host, members: all, state: 'existing' }),
    worldReadable,
  );
  const runs = async (): Promise<boolean> => {
    const own = (await admin.members(signal)).find((member) => isOf(host, member));
    return own !== undefined && own.name !== '' && isRunning(own, given);
  };
  const advice = `Check that the ports ${ports.etcdClients} and ${ports.etcdMembers} are open between the database hosts. ${LOG_ADVICE}`;
  await startEtcd(system, isNew, () => insist(`starting etcd on ${host.name}`, 60_000, runs, advice, signal));
}

async function isRunning({ clientUrls }: EtcdMember, given: Access): Promise<boolean> {
  if (clientUrls.length === 0) return false;
  const silent = await withEtcd(clientUrls, given, (etcd) =>
    etcd.silentMembers(ANSWER_TIMEOUT, given.signal),
  );
  return silent.length < clientUrls.length;
}

/**
 * Promotes the etcd learner, if there is one, to a voting member. etcd refuses this while the learner is still catching
 * up, and for a few seconds after a membership change. So the caller must retry.
 * @throws PgcmError `refused` if the learner is down. etcd would promote it anyway, and could lose its quorum for good.
 */
export async function letLearnerVote(members: readonly EtcdMember[], given: Access): Promise<void> {
  const learner = members.find(({ isLearner }) => isLearner);
  if (learner === undefined) return;
  if (!(await isRunning(learner, given))) {
    const { name, clientUrls } = learner;
    throw new PgcmError(
      'refused',
      `etcd on ${name} must become a voting member first, but does not answer at ${clientUrls.join(', ')}. ` +
        `Run on ${name}: systemctl start ${UNIT}. If that host is gone, run on a database host: pgcm remove ${name}. Then repeat this command`,
    );
  }
  // The request must go directly to the etcd leader. Any voting member can be the leader, so pass all their addresses.
  const endpoints = members.flatMap(({ isLearner, clientUrls }) => (isLearner ? [] : clientUrls));
  await withEtcd(endpoints, given, (etcd) => new EtcdAdmin(etcd).promote(learner, given.signal));
}

/** Says whether the cluster survives the loss of a host, judging by the voting members of etcd. */
export async function survivalNote(
  etcd: Etcd,
  isExternalEtcd: boolean,
  signal: AbortSignal,
): Promise<string> {
  // The join is complete, and must not fail for this.
  const voters = await new EtcdAdmin(etcd).voters(signal).catch(() => undefined);
  if (voters === undefined) return 'To see whether the cluster survives the loss of a host, run: pgcm status';
  const [silent] = isExternalEtcd ? await silentEndpoints(etcd, signal) : [];
  if (silent !== undefined) return `This host may not survive the loss of another one: ${silent}.`;
  if (voters >= TARGET_MEMBERS) return 'The cluster survives the loss of any one host.';
  const advice = isExternalEtcd ? 'Add members to your etcd.' : 'Add a database host.';
  return `The cluster does not yet survive the loss of any one host: etcd needs ${TARGET_MEMBERS} voting members, and has ${voters}. ${advice}`;
}

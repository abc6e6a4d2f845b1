import { PgcmError } from '../../domain/errors.js';
import type { Milliseconds } from '../../domain/time.js';
import { EtcdAdmin, type EtcdMember } from '../../adapters/etcd/admin.js';
import type { Etcd } from '../../adapters/etcd/client/client.js';
import { letLearnerVote } from '../programs/etcd-members.js';
import { withEtcd } from '../programs/etcd.js';
import type { LeaveOptions } from './leave-options.js';
import { insist } from '../steps.js';
import type { System } from '../system.js';

const ANSWER_TIMEOUT: Milliseconds = 5_000;

const othersOf = (members: readonly EtcdMember[], name: string): readonly EtcdMember[] =>
  members.filter((member) => member.name !== name && member.name !== '');

const urlsOf = (members: readonly EtcdMember[]): readonly string[] =>
  members.flatMap(({ isLearner, clientUrls }) => (isLearner ? [] : clientUrls.slice(0, 1)));

/**
 * Makes sure that etcd works without this host, before anything is stopped. In a cluster of two, the other host gets its
 * vote now.
 * @throws PgcmError `refused`
 */
export async function handOverEtcd(given: LeaveOptions, system: System): Promise<void> {
  const { name, etcd, signal } = given;
  const access = { ...given, system, externalEtcd: undefined };
  const admin = new EtcdAdmin(etcd);
  const members = await admin.members(signal);
  if (!members.some((member) => member.name === name && !member.isLearner)) return;
  const others = othersOf(members, name);
  if (others.length === 0) {
    const advice = 'Let the other database hosts leave first, or add a new one with pgcm join';
    throw new PgcmError(
      'refused',
      `${name} is the only member of etcd, which the other hosts need. ${advice}`,
    );
  }
  const voters = urlsOf(others);
  if (voters.length === 0) {
    const votes = async (): Promise<boolean> => {
      await letLearnerVote(await admin.members(signal), access);
      return true;
    };
    return insist('giving the other host a vote in etcd', 60_000, votes, 'See: pgcm status', signal);
  }
  const silent = await withEtcd(voters, access, (other) => other.silentMembers(ANSWER_TIMEOUT, signal));
  if (silent.length * 2 < voters.length) return;
  throw new PgcmError(
    'refused',
    `without ${name}, etcd would have no majority, because it does not answer at ${silent.join(', ')}. ` +
      'Start that host, or remove it first: pgcm remove NODE',
  );
}

/** Connects to the other members. The configuration may name only this host's own, which ends with its removal. */
export async function withOtherMembers(
  given: LeaveOptions,
  system: System,
  work: (etcd: Etcd) => Promise<void>,
): Promise<void> {
  const members = await new EtcdAdmin(given.etcd).members(given.signal);
  await withEtcd(urlsOf(othersOf(members, given.name)), { ...given, system, externalEtcd: undefined }, work);
}

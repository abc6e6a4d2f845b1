import { isIP } from 'node:net';
import { ClusterClient, MaintenanceClient } from 'etcd3/lib/rpc.js';
import { MemberFailure } from './failure.js';
import type { Limits, Member } from './member.js';

/**
 * Checks that this etcd member answers. This works even if etcd has no leader.
 * @throws MemberFailure if the member does not answer
 */
export async function answers(member: Member, limits: Limits): Promise<void> {
  await new MaintenanceClient(member.within(limits)).status();
}

/**
 * Checks that `member` is the etcd leader. If not, throws a MemberFailure of the kind `not-sent`, which tells the
 * caller that it can safely retry on another etcd member.
 */
export async function requireLeader(member: Member, limits: Limits): Promise<void> {
  const { header, leader } = await new MaintenanceClient(member.within(limits)).status();
  if (leader !== header.member_id) {
    throw new MemberFailure('not-sent', member.url, 'this member is not the leader');
  }
}

/** Where the leader of etcd should go. The entries are IP addresses. */
export interface LeaderWish {
  /** These hosts are the last choice. */
  readonly avoid: readonly string[];
  /** If true, the leader moves only to a host that is known not to be in `avoid`. */
  readonly onlyIfBetter: boolean;
}

/**
 * If `member` is the etcd leader, transfers leadership to another member.
 * @param allAnswer tells whether every member of etcd answers. A transfer to a dead member blocks writes for a while.
 * @returns the name of the new leader, or undefined if `member` was not the leader or no other member can take over
 */
export async function moveLeader(
  member: Member,
  limits: Limits,
  { avoid, onlyIfBetter }: LeaderWish,
  allAnswer: () => Promise<boolean>,
): Promise<string | undefined> {
  const caller = member.within(limits);
  const maintenance = new MaintenanceClient(caller);
  const { header, leader } = await maintenance.status();
  if (leader !== header.member_id) return undefined;
  const { members } = await new ClusterClient(caller).memberList({});
  const isBetter = ({ clientURLs }: (typeof members)[number]): boolean => {
    const hosts = clientURLs.map((url) => new URL(url).hostname.replace(/^\[|\]$/g, ''));
    return hosts.some((host) => isIP(host) !== 0) && !hosts.some((host) => avoid.includes(host));
  };
  const better = members.filter(isBetter);
  if (onlyIfBetter && (better.length === 0 || !(await allAnswer()))) return undefined;
  for (const { ID, name } of onlyIfBetter ? better : new Set([...better, ...members])) {
    // An empty name means that the member has never started, so it cannot become the leader.
    if (ID === leader || name === '') continue;
    try {
      await maintenance.moveLeader({ targetID: ID });
      return name;
    } catch (error) {
      // This candidate is down, or is not eligible to be the leader yet. Try the next one.
      if (!(error instanceof MemberFailure)) throw error;
    }
  }
  return undefined;
}

import { walsendersOf } from './postgres.js';
import type { Rules } from './rules.js';
import type { State } from './state.js';
import { has, memberOf, nameOf, namesText } from './state.js';
import { none, releasedUpTo } from './synchronous.js';
import { commitsIn, lettersOf, timelineOf } from './wal.js';

/**
 * Checks the invariants, which must hold in every state of the simulated cluster.
 * @returns a description of the violation, or undefined if there is none
 */
export function broken(state: State): string | undefined {
  // After etcd was restored from a backup, its list of promotable members may be outdated. That alone is no
  // violation. It becomes one only if a member trusts the outdated list and updates it in etcd. So skip the checks
  // until the next write to etcd, which resets `distrust` to 0.
  if (state.distrust !== 0) return undefined;
  return lost(state) ?? wronglyEntitled(state) ?? needlesslyWithdrawn(state);
}

/**
 * Every acknowledged commit must exist on the confirmed primary, which is the primary that etcd names. This check also
 * detects split brain. If a second primary acknowledges a commit, the confirmed primary lacks that commit.
 */
export function lost({ record, members, acknowledged }: State): string | undefined {
  const primary = members[record.primary];
  if (primary === undefined || primary.lost) return undefined;
  const missing = acknowledged & ~commitsIn(primary.postgres.wal);
  if (missing === 0) return undefined;
  return `an acknowledged commit is missing on the confirmed primary ${nameOf(record.primary)}: ${lettersOf(missing)}`;
}

function wronglyEntitled({ record, members, acknowledged }: State): string | undefined {
  for (const [id, member] of members.entries()) {
    if (member.lost || !has(record.entitled, id)) continue;
    const missing = acknowledged & ~commitsIn(member.postgres.wal);
    if (missing === 0) continue;
    return `an acknowledged commit is missing on ${nameOf(id)}, which may be promoted: ${lettersOf(missing)}`;
  }
  return undefined;
}

/**
 * When a primary dies, its promotable standbys must stay promotable, because one of them should become the next
 * primary.
 */
function needlesslyWithdrawn({ record, members }: State): string | undefined {
  for (const [id, { postgres }] of members.entries()) {
    const withdrawn = postgres.standbysAtCrash & ~record.entitled;
    if (record.primary !== id || withdrawn === 0) continue;
    return `${namesText(withdrawn)} was streaming from ${nameOf(id)} when ${nameOf(id)} died, but has lost the right to be promoted`;
  }
  return undefined;
}

/** Whether the cluster must be able to recover. Recovery is required as long as a promotable member still exists. */
export function shouldRecover({ record, members, distrust }: State): boolean {
  // After etcd was restored from a backup, an administrator must choose the primary with `pgcm adopt`.
  if (distrust !== 0) return false;
  return members.some(({ lost: gone }, id) => !gone && has(record.entitled, id));
}

/** Whether the confirmed primary is running, and has enough connected standbys to acknowledge a commit. */
export function acknowledges(rules: Rules, state: State): boolean {
  const { primary, timeline } = state.record;
  const { postgres } = memberOf(state, primary);
  if (postgres.run !== 'primary' || timelineOf(postgres.wal) !== timeline) return false;
  if (!postgres.waits) return true;
  const senders = postgres.senders.map((sender, standby) =>
    memberOf(state, standby).postgres.upstream === primary ? sender : undefined,
  );
  return releasedUpTo(rules, walsendersOf({ ...postgres, senders, oldSenders: [] })) !== none;
}

import type { DroppedTail, Entitlement, TimelineRange, WalTail } from './entitlement.js';
import type { LostCommits } from './recovery.js';
import { reported } from '../problems/members/reports.js';
import { foreign, type Problem } from '../problems/problem.js';

/** A disk can forget: after a bad sector, a write cache that lies, or a return to a snapshot, flushed WAL is gone. */

/** Commits that this member has, that the primary lacks, and that clients may have been told of. */
export interface KeptCommits extends LostCommits {
  /** An administrator has agreed to their loss. */
  readonly isGivenUp: boolean;
}

/** Undefined if there is nothing to keep. */
export function keptProblem(kept: KeptCommits | undefined): Problem | undefined {
  if (kept?.isGivenUp !== false) return undefined;
  const { name, count, first, last, doubt } = kept;
  return reported('commits-kept', name, {
    count,
    first,
    last,
    doubt: doubt === '' ? undefined : foreign(doubt),
  });
}

const MOST_RANGES = 50;

/**
 * The record's `unproven` after the promotion of `member` to `timeline`. Only a standby that has kept its WAL proves
 * that no client was told of any later commit. A primary that succeeds itself has restarted, and proves nothing.
 */
export function unprovenAfter(
  record: Entitlement,
  { member, timeline, isProven }: { member: string; timeline: number; isProven: boolean },
): readonly TimelineRange[] | undefined {
  if (record.primary === member ? record.adopted === record.timeline : isProven) return record.unproven;
  return [...(record.unproven ?? []), { first: record.timeline, last: timeline - 1 }].slice(-MOST_RANGES);
}

/**
 * The record for a primary that was promoted by hand. Nothing proves that it had every acknowledged commit, so a member
 * on another timeline counts its commits before a rewind.
 */
export function withUnprovenPromotion(record: Entitlement, old: Entitlement | undefined): Entitlement {
  const { timeline, highest } = record;
  // A stale member knows nothing of later promotions, so it may have taken the number of another primary's timeline.
  const isUnique = old !== undefined && old.timeline < timeline;
  // Only commits up to the first timeline of a range are counted, and any of these may have had a confirmed primary.
  const unproven: TimelineRange[] = [];
  for (let one = highest; one >= 1 && unproven.length < MOST_RANGES; one -= 1)
    if (one !== timeline || !isUnique) unproven.unshift({ first: one, last: one });
  return { ...record, unproven };
}

/**
 * The record's `tails` after a promotion to `timeline`. Damage can look like half a record, and the standby may have
 * confirmed all that it had received. So each member checks the tail against its own WAL before it is rewound.
 */
export function tailsAfter(
  record: Entitlement,
  timeline: number,
  tail: WalTail | undefined,
): readonly DroppedTail[] | undefined {
  if (tail === undefined || record.adopted === record.timeline) return record.tails;
  return [...(record.tails ?? []), { first: record.timeline, last: timeline - 1, ...tail }].slice(
    -MOST_RANGES,
  );
}

/** @param own the newest timeline of the data */
export const tailOn = ({ tails }: Entitlement, own: number): DroppedTail | undefined =>
  tails?.findLast(({ first, last }) => first <= own && own <= last);

/**
 * The timeline on which data may have acknowledged commits that the primary lacks. Undefined if the record rules that out.
 * @param own the newest timeline of the data
 * @param hasDiverged whether the data is known to have WAL that the primary lacks
 * @param isTailChecked whether the data is known to have no complete record within `tailOn` its timeline
 */
export function timelineInDoubt(
  record: Entitlement,
  own: number,
  hasDiverged: boolean,
  isTailChecked = false,
): number | undefined {
  const { unproven = [], timeline } = record;
  // A primary sends only what it has flushed.
  if (own === timeline) return hasDiverged ? own : undefined;
  const tail = isTailChecked ? undefined : tailOn(record, own);
  if (unproven.length >= MOST_RANGES && unproven.every(({ first }) => own < first)) return own;
  // Ranges overlap after a promotion by hand. The latest timeline counts the most commits.
  const ranges = [
    ...unproven.filter(({ first, last }) => first <= own && own <= last),
    ...(tail ? [tail] : []),
  ];
  return ranges.length === 0 ? undefined : Math.max(...ranges.map(({ first }) => first));
}

export const adviceForKept = (member: string): string =>
  `pgcm keeps the data of ${member} as it is. To read it, run there: pgcm salvage. To discard these commits, and make it a standby again: pgcm rejoin. See "If the primary has lost commits" in docs/recover.md`;

/** For a member that leaves the cluster, or is removed from it. */
export const farewellWarning = (kept: string): string =>
  `WARNING: ${kept}. Its data directory may be their only copy, and pgcm status will no longer say so. Save them before you delete that data, or use the host again.`;

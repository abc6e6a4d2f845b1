import type { Entitlement, TimelineRange } from './entitlement.js';
import { describeLostCommits, type LostCommits } from './recovery.js';

/** A disk can forget: after a bad sector, a write cache that lies, or a return to a snapshot, flushed WAL is gone. */

/** Commits that this member has, that the primary lacks, and that clients may have been told of. */
export interface KeptCommits extends LostCommits {
  /** An administrator has agreed to their loss. */
  readonly isGivenUp: boolean;
}

/** Undefined if there is nothing to keep. */
export const describeKept = (kept: KeptCommits | undefined): string | undefined =>
  kept?.isGivenUp === false ? describeLostCommits(kept) : undefined;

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
 * The timeline on which data may have acknowledged commits that the primary lacks. Undefined if the record rules that out.
 * @param own the newest timeline of the data
 * @param hasDiverged whether the data is known to have WAL that the primary lacks
 */
export function timelineInDoubt(record: Entitlement, own: number, hasDiverged: boolean): number | undefined {
  const { unproven = [], timeline } = record;
  // A primary sends only what it has flushed.
  if (own === timeline) return hasDiverged ? own : undefined;
  const isForgotten = unproven.length >= MOST_RANGES && unproven.every(({ first }) => own < first);
  return isForgotten ? own : unproven.findLast(({ first, last }) => first <= own && own <= last)?.first;
}

export const adviceForKept = (member: string): string =>
  `pgcm keeps the data of ${member} as it is. To read it, run there: pgcm salvage. To discard these commits, and make it a standby again: pgcm rejoin. See "If the primary has lost commits" in docs/recover.md`;

/** For a member that leaves the cluster, or is removed from it. */
export const farewellWarning = (kept: string): string =>
  `WARNING: ${kept}. Its data directory may be their only copy, and pgcm status will no longer say so. Save them before you delete that data, or use the host again.`;

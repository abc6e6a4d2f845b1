import type { Milliseconds } from '../../domain/time.js';

/** Another entitled member, as a member sees it that has restarted, and so may have lost WAL. */
export interface Rival {
  readonly name: string;
  /** See `MemberReport.walEnd`. */
  readonly walEnd: bigint | undefined;
  readonly failedClaims: number;
}

/** How long a member may take to say where its WAL ends. Hosts that lose their power together boot at different speeds. */
export const HEARING_LIMIT: Milliseconds = 30_000;

/** How long a member with more WAL may take to claim the role. It may itself have to wait for a third one. */
export const YIELDING_LIMIT: Milliseconds = 3 * HEARING_LIMIT;

/** After so many failed promotions, a member counts as unable to serve. */
const MOST_FAILED_CLAIMS = 3;

/**
 * The members that a restarted member must wait for, before it takes the role.
 * @param own how far its WAL is known to reach
 * @param quiet for how long none of the rivals has advanced
 */
export function awaitedRivals(own: bigint, rivals: readonly Rival[], quiet: Milliseconds): readonly Rival[] {
  return rivals.filter(
    ({ walEnd, failedClaims }) =>
      failedClaims < MOST_FAILED_CLAIMS &&
      (walEnd === undefined ? quiet < HEARING_LIMIT : walEnd > own && quiet < YIELDING_LIMIT),
  );
}

import type { Milliseconds } from '../../domain/time.js';

/** Another member, as a member sees it that has restarted, and so may have lost WAL. */
export interface Rival {
  readonly name: string;
  /** A `candidate` could take the role. A `donor` cannot, but others can stream its WAL. */
  readonly kind: 'candidate' | 'donor';
  /** The end of its last complete record, if it has reported that. */
  readonly walEnd: bigint | undefined;
  /** For how long it has not advanced. */
  readonly quiet: Milliseconds;
}

export interface Contender {
  /** Undefined while this member is reading its files. */
  readonly walEnd: bigint | undefined;
  /** Whether PostgreSQL has got to the end of those files. */
  readonly isReady: boolean;
  readonly wasPrimary: boolean;
  readonly quiet: Milliseconds;
}

/** How long a member may take to say where its WAL ends. Hosts that lose their power together boot at different speeds. */
export const HEARING_LIMIT: Milliseconds = 30_000;

/** The same for a donor. It counts only if its pgcm runs, so this covers no boot. */
const OFFER_LIMIT: Milliseconds = 10_000;

/** How long a member with more WAL may take to claim the role. It may itself have to wait for a third one. */
const YIELDING_LIMIT: Milliseconds = 3 * HEARING_LIMIT;

/** After so many failed promotions, a member counts as unable to serve. */
export const MOST_FAILED_CLAIMS = 3;

/**
 * What a donor's offer means for this member. The donor may have answered another candidate.
 * @param from where the donor has begun to check its WAL
 * @returns undefined if the WAL after this member's end is still unchecked
 */
export function offerTo(
  { walEnd }: Contender,
  offer: bigint | undefined,
  from: bigint | undefined,
): bigint | undefined {
  if (walEnd === undefined || offer === undefined || from === undefined) return offer;
  const beginsTooLate = from > walEnd && offer > walEnd;
  const endsTooEarly = from < walEnd && offer < walEnd;
  return beginsTooLate || endsTooEarly ? undefined : offer;
}

/** The members that a restarted member must wait for, before it takes the role. */
export function awaitedRivals(own: Contender, rivals: readonly Rival[]): readonly Rival[] {
  const { walEnd: end = 0n, isReady, wasPrimary } = own;
  const standstill = Math.min(own.quiet, ...rivals.map(({ quiet }) => quiet));
  // All WAL came from the primary, and a second entitled member shows whether that has lost an acknowledged commit.
  const isWitnessed =
    wasPrimary && rivals.some(({ kind, walEnd = 0n }) => kind === 'candidate' && walEnd > 0n);
  // A promotion needs the replay anyway. An early claim would keep out a member that is ready sooner, or has more.
  if (!isReady && own.quiet < HEARING_LIMIT) return rivals.filter(({ walEnd }) => walEnd !== 0n);
  return rivals.filter(({ kind, walEnd, quiet }) => {
    if (walEnd === undefined)
      return kind === 'candidate' ? quiet < HEARING_LIMIT : !isWitnessed && quiet < OFFER_LIMIT;
    if (kind === 'donor') return walEnd > end && standstill < HEARING_LIMIT;
    if (walEnd > end) return standstill < YIELDING_LIMIT;
    // It may be ready sooner. But it may also be waiting for this member.
    return !isReady && walEnd > 0n && standstill < HEARING_LIMIT;
  });
}

/**
 * The member from which to fetch WAL before the promotion. The donor itself is never promoted: the primary does not wait
 * for it, and so could go on acknowledging commits beside it.
 * @param awaited the result of `awaitedRivals`
 */
export function donorAmong({ walEnd: end }: Contender, awaited: readonly Rival[]): Rival | undefined {
  const ahead = awaited.filter(({ walEnd = 0n }) => end !== undefined && walEnd > end);
  if (ahead.some(({ kind }) => kind === 'candidate')) return undefined;
  return ahead.find(({ walEnd = 0n }) => ahead.every((other) => walEnd >= (other.walEnd ?? 0n)));
}

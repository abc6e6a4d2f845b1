/** A standby that may be promoted. */
export interface Candidate {
  readonly name: string;
  /** How many promotions of this standby have failed. A successful promotion of any member resets the count. */
  readonly failedClaims: number;
  /** The WAL position of this standby, or 0 if it is unknown. */
  readonly position: bigint;
}

/**
 * Returns how many candidates come before this member in the order of promotion. The candidates are sorted by:
 *
 * 1. Failed promotions, fewest first. So a broken standby cannot block the others for ever.
 * 2. WAL position, highest first. The others can follow the candidate with the most WAL without pg_rewind. This step is
 *    skipped unless every position is known, because all members must arrive at the same order.
 * 3. Name.
 */
export function placeOf(member: string, candidates: readonly Candidate[]): number {
  const isWalKnown = candidates.every(({ position }) => position !== 0n);
  const comesFirst = (one: Candidate, other: Candidate): boolean => {
    if (one.failedClaims !== other.failedClaims) return one.failedClaims < other.failedClaims;
    if (isWalKnown && one.position !== other.position) return one.position > other.position;
    return one.name < other.name;
  };
  const self = candidates.find(({ name }) => name === member);
  return self === undefined ? 0 : candidates.filter((other) => comesFirst(other, self)).length;
}

/** A standby that may be promoted. */
export interface Candidate {
  readonly name: string;
  /** How many promotions of this standby have failed. A successful promotion of any member resets the count. */
  readonly failedClaims: number;
  /** The WAL position of this standby, or 0 if it is unknown. */
  readonly position: bigint;
}

/**
 * Returns how many candidates come before this member in the order of promotion. Candidates with fewer failed
 * promotions come first, so that a broken standby cannot block the others for ever. In a tie, the candidate with the
 * most WAL comes first, because the others can follow it without pg_rewind. If any candidate's WAL position is unknown,
 * all positions are ignored, to keep the order consistent across members. Any remaining tie is decided by name.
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

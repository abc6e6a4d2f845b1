/** A standby that may be promoted. */
export interface Candidate {
  readonly name: string;
  /** How many promotions of this standby have failed. A successful promotion of any member resets the count. */
  readonly failedClaims: number;
  /** Whether this standby reports that it could not take over, or only slowly. */
  readonly isUnfit?: boolean;
  /** How many failures the rehearsal has found with this standby. */
  readonly failures?: number | undefined;
  /** The WAL position of this standby, or 0 if it is unknown. */
  readonly position: bigint;
}

/**
 * Returns how many candidates come before this member in the order of promotion. The candidates are sorted by:
 *
 * 1. Failed promotions, fewest first. So a broken standby cannot block the others for ever.
 * 2. Fitness. A standby that would be slow to take over comes after the others, and so does one that has more
 *    failures in the rehearsal.
 * 3. WAL position, highest first. If the candidate with the most WAL is promoted, no other candidate needs pg_rewind.
 *    Each member sorts the candidates on its own, and all members must arrive at the same order. So positions are
 *    compared only if all of them are known.
 * 4. Name.
 */
export function placeOf(member: string, candidates: readonly Candidate[]): number {
  const isWalKnown = candidates.every(({ position }) => position !== 0n);
  const comesFirst = (one: Candidate, other: Candidate): boolean => {
    if (one.failedClaims !== other.failedClaims) return one.failedClaims < other.failedClaims;
    if ((one.isUnfit === true) !== (other.isUnfit === true)) return other.isUnfit === true;
    if ((one.failures ?? 0) !== (other.failures ?? 0)) return (one.failures ?? 0) < (other.failures ?? 0);
    if (isWalKnown && one.position !== other.position) return one.position > other.position;
    return one.name < other.name;
  };
  const self = candidates.find(({ name }) => name === member);
  return self === undefined ? 0 : candidates.filter((other) => comesFirst(other, self)).length;
}

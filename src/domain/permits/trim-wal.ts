import { grant } from './grant.js';
import type { Permit } from './permit.js';

/** The scope is the names of segments in pg_wal. */
export type TrimPermit = Permit<'trim-wal', readonly string[]>;

export interface LocalSegment {
  readonly name: string;
  readonly begin: bigint;
}

/** Who may still need the WAL of a member. */
export interface WalNeeds {
  readonly segmentSize: number;
  readonly redo: bigint;
  readonly checkpoint: bigint;
  readonly slots: readonly { readonly position: bigint; readonly isLogical: boolean }[];
  /** The standbys then get their WAL from there. */
  readonly hasOtherPrimary: boolean;
  readonly isRunning: boolean;
  /** A segment in the spool has the status `done` too, but is not in the archive yet. */
  readonly hasSpooled: boolean;
}

/** Whether a segment with the status `done` has served its purpose on this member. */
export function isSpent({ begin }: LocalSegment, needs: WalNeeds): boolean {
  const slots = needs.slots.filter(({ isLogical }) => isLogical || !needs.hasOtherPrimary);
  const positions = [needs.redo, ...slots.map(({ position }) => position)];
  return !needs.hasSpooled && positions.every((position) => begin + BigInt(needs.segmentSize) <= position);
}

/**
 * @param archived whole segments that are in the archive
 * @param blank files without a status, whose first page is not written
 */
export function mayTrimWal(
  needs: WalNeeds,
  archived: readonly LocalSegment[],
  blank: readonly LocalSegment[],
): TrimPermit | undefined {
  const spent = archived.filter((segment) => isSpent(segment, needs));
  // A running PostgreSQL may write to a blank file at any moment.
  const unused = needs.isRunning ? [] : blank.filter(({ begin }) => begin > needs.checkpoint);
  const names = [...spent, ...unused].map(({ name }) => name);
  if (needs.hasSpooled || names.length === 0) return undefined;
  const reason = 'each was unused, or was marked as archived and older than the last checkpoint';
  return grant('trim-wal', 'exists-elsewhere', reason, names);
}

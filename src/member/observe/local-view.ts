import type { Recovery } from '../../domain/server.js';
import type { TimelineSwitch } from '../../domain/replication/wal-position.js';
import type { View } from '../decide/decide.js';
import type { Exposure } from '../../domain/server.js';
import type { RepairStep } from '../../domain/cluster/coordination.js';
import type { Problem } from '../../domain/problems/problem.js';

/** A member reports this state until it has been able to look at its PostgreSQL. */
export const UNKNOWN = 'unknown';

/** The state of this member's PostgreSQL. */
export interface LocalView {
  readonly state: View['local'];
  /** This member's timeline if it is a primary, otherwise 0. */
  readonly timeline: number;
  readonly streams: boolean;
  /** The timeline of the WAL that this standby receives. */
  readonly received?: number | undefined;
  /** The WAL position of this standby, or 0 if the position is unknown or this member is not a standby. */
  readonly position: bigint;
  readonly replayed?: bigint | undefined;
  /** False until pgcm has been able to look at PostgreSQL. */
  readonly isKnown: boolean;
  /** What is wrong, and what an administrator can do about it. */
  readonly advice?: string | undefined;
  /** Set while PostgreSQL is starting. */
  readonly recovery?: Recovery;
  /** Why this member could not take over now. */
  readonly unfit?: Problem | undefined;
  readonly isOldProgram?: boolean;
  readonly exposure?: Exposure;
  /** See `MemberReport`. */
  readonly sortsOtherwise?: string;
  readonly suspectsHang?: boolean;
  readonly walEnd?: bigint | undefined;
  readonly walOffer?: bigint | undefined;
  readonly walOfferFrom?: bigint | undefined;
  readonly keptCommits?: Problem | undefined;
  readonly stoppedCopy?: Problem | undefined;
  readonly hasFailed?: boolean | undefined;
  readonly isIdle?: boolean | undefined;
  readonly badPage?: string | undefined;
  /** Whether this standby has restarted, and is not yet found promotable. Unlike `View.mayLackWal`, it needs no record. */
  readonly isInDoubt?: boolean;
  /** The member whose WAL this one fetches before its promotion, and where its own WAL ends. */
  readonly donor?: { readonly name: string; readonly after: TimelineSwitch } | undefined;
  readonly progress?: string | undefined;
  readonly step?: RepairStep | undefined;
  readonly isPromoting?: boolean;
}

export function onlyState(state: View['local']): LocalView {
  return { state, timeline: 0, streams: false, position: 0n, isKnown: true };
}

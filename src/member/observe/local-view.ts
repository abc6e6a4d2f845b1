import type { Recovery } from '../../domain/server.js';
import type { View } from '../decide/decide.js';
import type { Exposure } from '../../domain/server.js';

/** A member reports this state if its PostgreSQL has not answered since pgcm was started. */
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
  /**
   * Whether `state` can be relied on. False while PostgreSQL is running but has not answered yet. During that time,
   * pgcm cannot tell whether PostgreSQL is a primary or a standby. After hang-timeout without an answer, pgcm
   * assumes that PostgreSQL is starting up: `state` is 'starting', and `isKnown` becomes true.
   */
  readonly isKnown: boolean;
  /** What is wrong, and what an administrator can do about it. */
  readonly advice?: string | undefined;
  /** Set if PostgreSQL itself says that it is starting. */
  readonly recovery?: Recovery;
  /** Why this member could not take over now. */
  readonly unfit?: string | undefined;
  readonly isOldProgram?: boolean;
  readonly exposure?: Exposure;
  /** See `MemberReport`. */
  readonly sortsOtherwise?: string;
  readonly walEnd?: bigint | undefined;
  readonly keptCommits?: string | undefined;
  readonly stoppedCopy?: string | undefined;
  readonly badPage?: string | undefined;
  /** See `View`. */
  readonly mayLackWal?: boolean;
  readonly progress?: string | undefined;
  readonly isPromoting?: boolean;
}

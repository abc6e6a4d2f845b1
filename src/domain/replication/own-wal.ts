import type { Upstream } from '../server.js';
import type { DroppedTail } from './entitlement.js';
import type { TimelineSwitch } from './wal-position.js';
import type { KnownPast } from './known-past.js';
import type { KeptCommits } from './lost-wal.js';
import type { LostCommits } from './recovery.js';

/** What this member's files say about its WAL. */
export interface MemberWal {
  /** The newest timeline of the data. */
  timeline(signal: AbortSignal): Promise<number>;

  /**
   * Where the last complete record ends, without those of any later timeline. Like a replay, this stops at damage.
   * @param position where the replay has ended. Without it, the WAL is read, which can take long.
   */
  endOf(
    timeline: number,
    position: bigint | undefined,
    signal: AbortSignal,
    onProgress?: (position: bigint) => void,
  ): Promise<bigint>;

  /** The same during a replay. This reads only the last WAL, so the replay may still end at earlier damage. */
  reachOf(
    timeline: number,
    replayed: bigint | undefined,
    signal: AbortSignal,
    onProgress?: (position: bigint) => void,
  ): Promise<bigint>;

  /**
   * How far a member whose WAL ends at `after` can stream from here. It is 0 if the data is on another timeline, if
   * the WAL there is gone, or if PostgreSQL would also send WAL that is damaged, or may not be the cluster's.
   * If this member has no more, it is `after` itself.
   * @param position how far PostgreSQL has received or replayed WAL
   */
  offer(
    after: TimelineSwitch,
    position: bigint | undefined,
    signal: AbortSignal,
    onProgress?: (position: bigint) => void,
  ): Promise<bigint>;

  /** Whether the files have a complete record within this tail. Also true if WAL that is damaged or gone may have had one. */
  hasRecordIn(tail: DroppedTail, signal: AbortSignal): Promise<boolean>;

  /** How far `primary` has flushed WAL. Undefined unless it is the primary of this timeline. */
  flushedOn(primary: Upstream, timeline: number, signal: AbortSignal): Promise<bigint | undefined>;

  /**
   * Counts no commit of a later timeline.
   * @param mayBeBehind nothing suggests that the data has diverged, so the primary's own history is no reason for doubt
   * @throws PgcmError if the primary does not answer
   */
  commitsMissingOn(
    primary: Upstream,
    timeline: number,
    signal: AbortSignal,
    mayBeBehind?: boolean,
  ): Promise<LostCommits>;

  /** The `Server.run` that is known to have all WAL that this member has confirmed. A boot voids it. */
  readonly provenRun: { read(): Promise<string | undefined>; write(run: string): Promise<void> };

  /** With one, a start alone can skip commits that the primary lacks. */
  hasRestoreCommand(signal: AbortSignal): Promise<boolean>;

  readonly past: PastFiles;

  /** The mark for data from before `pgcm join`, or with a twin timeline. The record knows nothing about that data's past. */
  readonly earlierData: { isMarked(): Promise<boolean>; unmark(): Promise<void> };

  readonly kept: {
    read(): Promise<KeptCommits | undefined>;
    write(kept: KeptCommits | undefined): Promise<void>;
  };
}

export interface PastComparison {
  /** See `firstTwin`. */
  readonly twin?: number | undefined;
  /** The commits that the primary lacks, if they were counted. */
  readonly missing?: LostCommits | undefined;
}

/** What this member's files say about the origin of its timelines. See known-past.ts. */
export interface PastFiles {
  read(): Promise<KnownPast | undefined>;
  write(past: KnownPast): Promise<void>;
  hasStandbySignal(): Promise<boolean>;

  /**
   * @param since see `unsureSince`
   * @param mustCount count the commits even if the data has no twin
   * @throws PgcmError if the primary does not answer
   */
  compare(primary: Upstream, since: number, mustCount: boolean, signal: AbortSignal): Promise<PastComparison>;

  /** Whether `source` has other WAL under the number of the data's newest timeline. @throws PgcmError if it does not answer */
  isTwinOf(source: Upstream, signal: AbortSignal): Promise<boolean>;

  /** Sets the mark `earlierData`, and keeps the WAL from this timeline on out of the archive. */
  isolate(twin: number): Promise<void>;
}

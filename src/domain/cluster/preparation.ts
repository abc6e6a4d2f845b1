/**
 * Work before a planned switchover that only saves time. The switchover is just as safe without it.
 *
 *     list-cache  the primary lists the parts of its files that are in shared_buffers
 *     load-cache  the target reads these parts, so that its operating system has them in memory
 *     fill-most   the primary fills most of its WAL segment, so that checkpoints create the next one
 *     ready-wal   the target saves its slots, creates its next WAL segment, and removes those that a promotion would remove
 *     fill-rest   the primary fills its WAL segment, except for what its clients will write until the pause
 *     flush       the member makes TEST_FLUSHES synced writes beside its WAL, so that the caller can time them
 */
export const preparationTasks = [
  'list-cache',
  'load-cache',
  'fill-most',
  'ready-wal',
  'fill-rest',
  'flush',
] as const;

export const TEST_FLUSHES = 4;

export type PreparationTask = (typeof preparationTasks)[number];

export interface Preparation {
  readonly task: PreparationTask;
  /** The result of `list-cache`, for `load-cache`. */
  readonly cached: readonly CachedRelation[];
}

/** The parts of a table or an index that are in the cache. The numbers are those of pg_buffercache. */
export interface CachedRelation {
  readonly tablespace: number;
  readonly database: number;
  readonly node: number;
  /** Each number names a run of `PAGES_PER_PART` pages. */
  readonly parts: readonly number[];
}

export const PAGES_PER_PART = 128;

/** Keeps the list far below the size limit of a gRPC message. */
export const MOST_PARTS = 65_536;

/** @returns the result of `list-cache`. For the other tasks, the list is empty. */
export type Prepare = (preparation: Preparation, signal: AbortSignal) => Promise<readonly CachedRelation[]>;

/** What some backends still have to give back to the kernel before they are gone. */
export interface MappedBuffers {
  /** The shared memory that each of them has touched, added up. */
  readonly bytes: number;
  /** How many are giving theirs back now. */
  readonly exiting: number;
}

/** Where a shutdown that was cut short has spent most of its time. */
export interface CutShutdown {
  readonly during: 'exits' | 'checkpoint';
  /** The bytes that the checkpointer had written by then. */
  readonly written: number;
}

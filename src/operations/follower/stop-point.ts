import { describeTarget } from '../../domain/backup/restore-target.js';
import { formatPosition } from '../../domain/replication/wal-position.js';
import { recordsBackwards, type RecordSource } from '../restore/archived-records.js';
import type { SourceArchive } from './source-archive.js';

/**
 * Turns the time of a takeover into a WAL position, before anything is replayed. recovery_target_time would not notice
 * every time that has passed, and would leave a database half dropped.
 */

/** A commit with its time in microseconds. Without a time, a record that destroys a database or a tablespace. */
export interface WalEvent {
  readonly position: bigint;
  readonly time?: number;
}

export interface StopPoint {
  /** The first record to leave out. Undefined if the replay takes all WAL. */
  readonly before: bigint | undefined;
  /** Undefined if the archive has no commit by that time. */
  readonly lastKept: WalEvent | undefined;
  readonly leftOut: LeftOut | undefined;
}

interface LeftOut {
  readonly count: number;
  readonly first: Required<WalEvent>;
  readonly last: Required<WalEvent>;
}

/**
 * @param segments the events of each segment, from the last segment backwards
 * @param replayed how far the follower is. If it has passed the time, the search ends with a commit before this position
 */
export async function findStop(
  segments: AsyncIterable<readonly WalEvent[]> | Iterable<readonly WalEvent[]>,
  wanted: number,
  replayed: bigint,
): Promise<StopPoint> {
  let before: bigint | undefined, lastKept: WalEvent | undefined, leftOut: LeftOut | undefined;
  let last: Required<WalEvent> | undefined;
  let count = 0;
  for await (const events of segments) {
    for (const { position, time } of events.toReversed()) {
      if (time === undefined) {
        if (lastKept === undefined && position >= replayed) before = position;
        continue;
      }
      const commit = { position, time };
      last ??= commit;
      count += 1;
      // Concurrent commits are not quite in the order of their times. As in PostgreSQL, the first late one counts.
      if (time <= wanted) lastKept ??= commit;
      else [before, lastKept, leftOut] = [position, undefined, { count, first: commit, last }];
      if (before !== undefined && before < replayed) return { before, lastKept, leftOut };
    }
    if (lastKept !== undefined) break;
  }
  return { before, lastKept, leftOut };
}

export const commitTimeText = (micros: number): string =>
  describeTarget({ kind: 'time', time: new Date(Math.floor(micros / 1_000)), micros: micros % 1_000 });

export function describeStop({ leftOut }: StopPoint): string {
  if (leftOut === undefined) return 'The archive has no later commit, so none of its commits is left out';
  const { count, first, last } = leftOut;
  const [from, to] = [first, last].map(
    ({ time, position }) => `${commitTimeText(time)} (${formatPosition(position)})`,
  );
  return `Left out: ${count === 1 ? `1 commit, at ${from}` : `${count} commits, from ${from} to ${to}`}`;
}

/** Reads the archive from the position `end` backwards, as far as it has no gap. */
export async function* eventsBackwards(
  { tool, server, archive }: Pick<RecordSource, 'tool' | 'server'> & { readonly archive: SourceArchive },
  end: bigint,
  signal: AbortSignal,
): AsyncGenerator<readonly WalEvent[]> {
  const segmentAt = async (begin: bigint): Promise<string | undefined> =>
    (await archive.storedAt(archive.segmentAt(begin), signal)) && archive.segmentAt(begin);
  for await (const records of recordsBackwards({ tool, server, size: archive.size, segmentAt }, end, signal))
    yield records.filter(({ kind }) => kind !== 'prepare');
}

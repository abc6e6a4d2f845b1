import { join } from 'node:path';
import type { PgBackRest } from '../../adapters/pgbackrest/pgbackrest.js';
import { makeFolder } from '../../adapters/postgres/files.js';
import { walFileName } from '../../adapters/postgres/wal/timeline-history.js';
import { describeTarget } from '../../domain/backup/restore-target.js';
import { PgcmError } from '../../domain/errors.js';
import { formatPosition, parsePosition } from '../../domain/replication/wal-position.js';
import { exec, WHILE_ADVANCING } from '../../util/exec.js';
import { removeFile, removeTree } from '../../util/files/folders.js';
import { DESTROYS } from '../restore/half-dropped.js';
import type { SeparateServer } from '../restore/separate-server.js';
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
  { tool, server, archive }: { tool: PgBackRest; server: SeparateServer; archive: SourceArchive },
  end: bigint,
  signal: AbortSignal,
): AsyncGenerator<readonly WalEvent[]> {
  const { size } = archive;
  const folder = join(server.folder, 'wal');
  // pg_waldump follows no change of the timeline.
  const pathOf = (begin: bigint): string => join(folder, walFileName(1, begin, size));
  await removeTree(folder);
  await makeFolder(folder);
  try {
    for (let begin = end - size; await archive.storedAt(archive.segmentAt(begin), signal); begin -= size) {
      await tool.fetch(archive.segmentAt(begin), pathOf(begin), server.data, signal);
      // The last record can continue in the next segment.
      const next = begin + size;
      const span = [
        '--start',
        formatPosition(begin),
        '--end',
        formatPosition(next < end ? next + size : end),
      ];
      yield (await dump(server, ['--path', folder, ...span], signal)).filter(
        ({ position }) => position < next,
      );
      await removeFile(pathOf(next));
    }
  } finally {
    await removeTree(folder);
  }
}

const COMMIT = /^rmgr: Transaction .*? desc: COMMIT(?:_PREPARED \d+:)? (\S+) ([\d:]+)\.(\d{6}) /;

async function dump(
  server: SeparateServer,
  args: readonly string[],
  signal: AbortSignal,
): Promise<readonly WalEvent[]> {
  const events: WalEvent[] = [];
  const onLine = (line: string): void => {
    const [commit, day, clock, micros] = COMMIT.exec(line) ?? [];
    if (commit === undefined && !DESTROYS.test(line)) return;
    const position = parsePosition(/ lsn: (\S+),/.exec(line)?.[1] ?? '') ?? 0n;
    events.push({
      position,
      ...(commit && { time: Date.parse(`${day}T${clock}Z`) * 1_000 + Number(micros) }),
    });
  };
  const words = ['LC_ALL=C', 'TZ=UTC', await server.program('pg_waldump'), ...args];
  const { status, stderr } = await exec('env', words, { signal, timeout: WHILE_ADVANCING, onLine });
  // No replay gets beyond a damaged record either. And one record can fill a whole segment.
  if (status === 0 || /error in WAL record|could not find a valid record/.test(stderr)) return events;
  throw new PgcmError('unavailable', `pg_waldump could not look for the time in the WAL: ${stderr.trim()}`);
}

import type { Milliseconds } from '../../domain/time.js';
import { beginOf, timelineOf } from '../../adapters/postgres/wal/wal-segment.js';
import { until } from '../../util/time/until.js';
import { FOLDER, STORED_SEGMENT } from '../../adapters/pgbackrest/archive-index.js';
import type { PgBackRest } from '../../adapters/pgbackrest/pgbackrest.js';
import type { RestoreRoute } from '../restore/route.js';
import { includesStart, lineageOf, timelineOfSegment } from '../../domain/replication/ancestry.js';

/** A replay without a target takes a missing segment for the end. This file says how far it must get. */

/** Several segments are archived at once, so the last ones can arrive in any order. */
const UNSETTLED = 32n;
/** The wait for them ends when none has arrived for this long. */
const PATIENCE: Milliseconds = 15_000;

type Line = Pick<RestoreRoute, 'archives' | 'timeline' | 'switches'>;

const larger = (a: bigint, b: bigint): bigint => (a > b ? a : b);

/**
 * The begin of the last segment that the archive must have. That follows from the segments that it has of this line of
 * history, from the last fork, and from `written`.
 * @param written a position that the cluster has reached
 */
export async function lastSegment(
  tool: Pick<PgBackRest, 'list'>,
  line: Line,
  size: bigint,
  written: bigint,
  signal: AbortSignal,
): Promise<bigint> {
  const known = larger(written, line.switches.at(-1)?.position ?? 0n);
  const begins = (await newestSegments(tool, line, size, signal)).map(({ begin }) => begin);
  return begins.reduce(larger, known - (known % size) - size);
}

/** Gives the archiver time to store the segments from `first` to `last`. The replay then finds any that are missing. */
export async function untilArchived(
  tool: Pick<PgBackRest, 'list'>,
  line: Line,
  size: bigint,
  [first, last]: readonly [bigint, bigint],
  signal: AbortSignal,
): Promise<void> {
  const missing = async (): Promise<bigint> => {
    // After a restore, the old timeline has a segment at the fork too. It is no substitute for that of the new one.
    const begins = (await newestSegments(tool, line, size, signal)).flatMap(({ timeline, begin }) =>
      timeline === timelineOfSegment(line.switches, line.timeline, begin, size) ? [begin] : [],
    );
    const top = begins.filter((one) => one <= last).reduce(larger, 0n);
    const from = larger(first - (first % size), top - UNSETTLED * size);
    return (last - from) / size + 1n - BigInt(begins.filter((one) => one >= from && one <= last).length);
  };
  for (let count = await missing(); count > 0n;) {
    const before = count;
    const polling = { what: 'waiting for the archiver', every: 500, limit: PATIENCE };
    if (!(await until(async () => (count = await missing()) < before, polling, signal))) return;
  }
}

/** The line's segments in the archive's last folders. */
async function newestSegments(
  tool: Pick<PgBackRest, 'list'>,
  line: Line,
  size: bigint,
  signal: AbortSignal,
): Promise<readonly { readonly timeline: number; readonly begin: bigint }[]> {
  const lineage = lineageOf(line.switches, line.timeline);
  const isOwn = (name: string): boolean =>
    includesStart(lineage, timelineOf(name), beginOf(name, Number(size)));
  const folders: (readonly [name: string, path: string])[] = [];
  for (const archive of line.archives)
    for (const name of (await tool.list(archive, signal)).keys())
      if (FOLDER.test(name) && isOwn(`${name}00000000`)) folders.push([name, `${archive}/${name}`]);
  const names = new Set<string>();
  for (const [, path] of folders.sort(([a], [b]) => (a < b ? 1 : -1))) {
    for (const name of (await tool.list(path, signal)).keys())
      if (STORED_SEGMENT.test(name) && isOwn(name)) names.add(name.slice(0, 24));
    if (names.size > 2n * UNSETTLED) break;
  }
  return [...names].map((name) => ({ timeline: timelineOf(name), begin: beginOf(name, Number(size)) }));
}

import { includesEnd, lineageOf, timelineOfSegment } from '../replication/ancestry.js';

/** Which times can be restored, given the backups and the segments in the archive. A segment is known by its number. */

export interface Segment {
  readonly timeline: number;
  readonly number: number;
}

/** Consecutive segments in the archive, and when the last of them was stored. */
export interface Run {
  readonly timeline: number;
  readonly first: number;
  readonly last: number;
  readonly storedAt: number;
}

/** A backup needs the WAL from `begin` to `end` to become consistent. */
export interface Anchor {
  readonly label: string;
  readonly endedAt: string;
  readonly timeline: number;
  readonly begin: bigint;
  readonly end: bigint;
}

/** Where an ancestor of a timeline has ended. */
export interface Fork {
  readonly timeline: number;
  readonly position: bigint;
  /** False for a promotion. */
  readonly isRestore: boolean;
}

/** A timeline with its ancestors. The oldest comes first. */
export interface TimelineSpan {
  readonly timeline: number;
  readonly forks: readonly Fork[];
}

interface Wal {
  readonly segmentSize: bigint;
  readonly runs: readonly Run[];
}

export interface Holdings extends Wal {
  /** The oldest comes first. */
  readonly backups: readonly Anchor[];
  /** When each timeline began, as far as the archive shows it. */
  readonly beginnings: ReadonlyMap<number, number>;
}

/** An unbroken replay from a backup. It has the segments `first` to `last`, of which the last was stored at `to`. */
export interface ReplayPath {
  readonly from: number;
  readonly to: number;
  readonly first: number;
  readonly last: number;
}

export interface Reach {
  /** The times since the cluster took this line. */
  readonly replays: readonly ReplayPath[];
  /** The missing segments at which the replays of the line's backups stop. The last is that of the newest backup. */
  readonly stops: readonly Segment[];
  /** The label of the newest backup on this line that can be restored. */
  readonly newest: string | undefined;
  /** The timeline that the cluster has left for this line, through a restore. The earlier times belong to it. */
  readonly left: number | undefined;
}

export function reachOf(line: TimelineSpan, holdings: Holdings): Reach {
  const { segmentSize, runs, backups, beginnings } = holdings;
  const numberOf = (position: bigint): number => Number(position / segmentSize);
  const stretches = stretchesOf(line, holdings);
  const entry = entryOf(line, runs);
  const replays = new Map<Run, ReplayPath>();
  const stops = new Set<number>();
  let newest: string | undefined;
  const lineage = lineageOf(line.forks, line.timeline);
  for (const backup of backups.filter(({ timeline, end }) => includesEnd(lineage, timeline, end))) {
    const begin = numberOf(backup.begin);
    const stretch = stretches.find(({ first, last }) => first <= begin && begin <= last);
    stops.add(stretch === undefined ? begin : stretch.last + 1);
    if (stretch === undefined || stretch.last < numberOf(backup.end - 1n)) continue;
    newest = backup.label;
    if (stretch.timeline < entry) continue;
    const ended = Date.parse(backup.endedAt);
    const from = backup.timeline < entry ? (beginnings.get(entry) ?? stretch.storedAt) : ended;
    const known = replays.get(stretch);
    // The first backup opens the range, unless a wrong clock has dated it after the range's end.
    if (known === undefined || known.from > Math.max(known.to, from))
      replays.set(stretch, { from, to: stretch.storedAt, first: begin, last: stretch.last });
  }
  const earlier = [...new Set(runs.map(({ timeline }) => timeline))].filter((timeline) => timeline < entry);
  return {
    replays: [...replays.values()],
    stops: [...stops].map((number) => segmentOn(line, segmentSize, number)),
    newest,
    left: earlier.length === 0 ? undefined : Math.max(...earlier),
  };
}

/** The segments of a line that the archive lacks, from the number `from` to just before `limit`. */
export function* missingOn(line: TimelineSpan, wal: Wal, from: number, limit: number): Generator<Segment> {
  let number = from;
  for (const { first, last } of [...stretchesOf(line, wal), { first: limit, last: limit }]) {
    for (; number < Math.min(first, limit); number += 1) yield segmentOn(line, wal.segmentSize, number);
    number = Math.max(number, last + 1);
  }
}

export function segmentOn({ timeline, forks }: TimelineSpan, size: bigint, number: number): Segment {
  return { timeline: timelineOfSegment(forks, timeline, BigInt(number) * size, size), number };
}

/** The timeline from which only promotions have led to the line's own. */
function entryOf({ timeline, forks }: TimelineSpan, runs: readonly Run[]): number {
  let entry = timeline;
  for (const fork of forks.toReversed()) {
    // The undoing of a restore looks like a promotion, but passes over the restore's timelines.
    if (fork.isRestore || runs.some((run) => fork.timeline < run.timeline && run.timeline < entry)) break;
    entry = fork.timeline;
  }
  return entry;
}

/** The unbroken parts of a line. */
function stretchesOf({ timeline, forks }: TimelineSpan, { runs, segmentSize }: Wal): readonly Run[] {
  const timelines = [...forks.map((fork) => fork.timeline), timeline];
  const borders = forks.map(({ position }) => Number(position / segmentSize));
  return joined(
    runs.flatMap((run) => {
      const at = timelines.indexOf(run.timeline);
      const first = Math.max(run.first, borders[at - 1] ?? 0);
      const last = Math.min(run.last, (borders[at] ?? Infinity) - 1);
      return at < 0 || first > last ? [] : { ...run, first, last };
    }),
  );
}

/** Joins the runs that touch each other. A joined run has the timeline of its last segment. */
export function joined(runs: readonly Run[]): readonly Run[] {
  const result: Run[] = [];
  for (const run of runs.toSorted((a, b) => a.first - b.first)) {
    const before = result.at(-1);
    if (before === undefined || run.first > before.last + 1) result.push(run);
    else if (run.last > before.last) result[result.length - 1] = { ...run, first: before.first };
  }
  return result;
}

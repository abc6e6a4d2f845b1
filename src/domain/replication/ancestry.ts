import type { TimelineSwitch } from './wal-position.js';

/** All questions about the ancestry of timelines. */

/**
 * The timelines of some data, oldest first, each with the position at which that data leaves it or ends. A history
 * file is the lineage up to the beginning of its timeline.
 */
export type Lineage = readonly TimelineSwitch[];

/** The position of a timeline that has not ended. */
export const OPEN_END = 2n ** 64n - 1n;

export const lineageOf = (history: Lineage, timeline: number, end = OPEN_END): Lineage => [
  ...history,
  { timeline, position: end },
];

/** Undefined if the lineage does not lead through this timeline. */
export const leftAt = (lineage: Lineage, timeline: number): bigint | undefined =>
  lineage.find((one) => one.timeline === timeline)?.position;

/** Like `leftAt`, but the last ancestor stands in for a timeline that the lineage has skipped. */
export const passedAt = (lineage: Lineage, timeline: number): bigint =>
  lineage.findLast((one) => one.timeline <= timeline)?.position ?? OPEN_END;

/** Whether the lineage has all WAL of this timeline up to `end`. */
export function includesEnd(lineage: Lineage, timeline: number, end: bigint): boolean {
  const left = leftAt(lineage, timeline);
  return left !== undefined && end <= left;
}

/** Whether the lineage has what begins at `start`. A record that begins right at a fork is left behind. */
export const includesStart = (lineage: Lineage, timeline: number, start: bigint): boolean =>
  includesEnd(lineage, timeline, start + 1n);

/** What a control file says about the progress of its data. */
interface Progress {
  readonly timeline: number;
  readonly checkpoint: bigint;
  readonly recovered: TimelineSwitch;
}

export const timelineReached = ({ timeline, recovered }: Progress): number =>
  Math.max(timeline, recovered.timeline);

/** Whether PostgreSQL would agree to replay this data along the lineage. */
export const canFollow = (data: Progress, lineage: Lineage): boolean =>
  includesStart(lineage, timelineReached(data), data.checkpoint) &&
  includesEnd(lineage, timelineReached(data), data.recovered.position);

export const ancestorsIn = (lineage: Lineage, timeline: number): Lineage =>
  lineage.filter((one) => one.timeline < timeline);

/** Two promotions can give two timelines the same number. They then usually differ in their past. */
export function haveSamePast(timeline: number, one: Lineage, other: Lineage): boolean {
  const [ours, theirs] = [ancestorsIn(one, timeline), ancestorsIn(other, timeline)];
  return (
    ours.length === theirs.length &&
    ours.every((fork, i) => fork.timeline === theirs[i]?.timeline && fork.position === theirs[i].position)
  );
}

/** The first position at which `own` has WAL that `kept` lacks. Undefined if they have no timeline in common. */
export function forkOf(own: Lineage, kept: Lineage): bigint | undefined {
  const first = own.find(({ timeline }) => kept.some((one) => one.timeline === timeline));
  if (first === undefined) return undefined;
  const others = kept.filter(({ timeline }) => timeline >= first.timeline);
  let fork: bigint | undefined;
  // After the first difference, timelines may have the same numbers, but not the same WAL.
  for (const [index, { timeline, position }] of own.slice(own.indexOf(first)).entries()) {
    const other = others[index];
    if (other?.timeline !== timeline) break;
    if (other.position !== position) return other.position < position ? other.position : position;
    fork = position;
  }
  return fork;
}

/** The timelines whose file can have this position, newest first. A timeline's first file begins with a copy of its parent's. */
export function timelinesAt(lineage: Lineage, position: bigint, segmentSize: bigint): readonly number[] {
  const segmentEnd = position - (position % segmentSize) + segmentSize;
  return lineage
    .filter((one, i) => position < one.position && (lineage[i - 1]?.position ?? 0n) < segmentEnd)
    .map(({ timeline }) => timeline)
    .reverse();
}

/** A replay reads each segment from the last timeline that has a part in it. An earlier one may go on in another direction. */
export const timelineOfSegment = (
  history: Lineage,
  timeline: number,
  position: bigint,
  segmentSize: bigint,
): number => timelinesAt(lineageOf(history, timeline), position, segmentSize)[0] ?? timeline;

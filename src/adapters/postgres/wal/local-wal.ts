import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { hasPage, type WalSource } from './wal-pages.js';
import { isSound, readWal } from './wal-reader.js';
import { beginOf, isComplete, SEGMENT_NAME, timelineOf } from './wal-segment.js';
import type { TimelineSwitch } from '../../../domain/replication/wal-position.js';

/** Reads the WAL files of this member, to learn what a PostgreSQL that accepts no connections cannot tell. */
export class LocalWal {
  readonly #folder: string;
  readonly #segmentSize: bigint;

  constructor(dataDirectory: string, segmentSize: number) {
    this.#folder = join(dataDirectory, 'pg_wal');
    this.#segmentSize = BigInt(segmentSize);
  }

  /** The timelines for which pg_wal has WAL files. */
  timelines(): Promise<readonly number[]> {
    return timelinesIn(this.#folder);
  }

  /** For `readWal` and `hasPage`. */
  source(timeline: number, history?: WalSource['history']): WalSource {
    return { folder: this.#folder, segmentSize: Number(this.#segmentSize), timeline, history };
  }

  /** The beginning of the last file that follows `position` without a gap, or `position` itself if none follows. */
  async lastFileFrom(timeline: number, position: bigint): Promise<bigint> {
    const next = position - (position % this.#segmentSize) + this.#segmentSize;
    return (await hasPage(this.source(timeline), next)) ? this.lastFileFrom(timeline, next) : position;
  }

  /** A position after `fork` that this timeline's WAL has reached. Undefined if at most a part of a record follows. */
  async reachAfter(timeline: number, fork: bigint): Promise<bigint | undefined> {
    const source = this.source(timeline);
    const ending = await readWal(source, fork, { until: fork + 1n });
    if (ending.end > fork) return ending.end;
    return isSound(ending) || !(await hasPage(source, fork)) ? undefined : fork + 1n;
  }

  /** After a promotion at `fork`: whether the WAL from there to `received` is merely the first part of one record. */
  async isCutAt(
    { timeline, position }: TimelineSwitch,
    received: bigint,
    signal: AbortSignal,
  ): Promise<boolean> {
    // The promotion has removed the later segments of the old timeline.
    const segmentEnd = position - (position % this.#segmentSize) + this.#segmentSize;
    const written = received < segmentEnd ? received : segmentEnd;
    const { end, cutRecordEnd = 0n } = await readWal(this.source(timeline), position, {
      signal,
      written,
      until: position + 1n,
    });
    return end === position && cutRecordEnd > received;
  }

  /**
   * Whether PostgreSQL has written this segment to its end. It may have been damaged since.
   * @param next the name of the following segment, if that may be on a later timeline
   */
  async isFinished(name: string, next = name): Promise<boolean> {
    const segmentSize = Number(this.#segmentSize);
    const file = { path: join(this.#folder, name), name, segmentSize };
    const end = beginOf(name, segmentSize) + this.#segmentSize;
    const goesOn = (await hasPage(file, end - 1n)) && (await hasPage(this.source(timelineOf(next)), end));
    return goesOn || isComplete(file);
  }
}

export async function timelinesIn(folder: string): Promise<readonly number[]> {
  const names = (await readdir(folder)).filter((name) => SEGMENT_NAME.test(name));
  return [...new Set(names.map(timelineOf))];
}

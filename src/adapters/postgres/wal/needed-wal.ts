import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { parsePosition } from '../../../domain/replication/wal-position.js';
import { ifExists } from '../../../util/files/if-exists.js';
import { ArchiveStatus } from '../archive/archive-status.js';
import { namesIn } from '../disk/layout.js';
import { LocalWal } from './local-wal.js';
import type { PrimaryWal } from './primary-wal.js';
import { walFileName } from './timeline-history.js';
import { beginOf, SEGMENT_NAME } from './wal-segment.js';
import { timelineOfSegment } from '../../../domain/replication/ancestry.js';

/** The WAL files that lead this member along the history of a primary. */
export class NeededWal {
  readonly size: bigint;
  readonly #line: Pick<PrimaryWal, 'timeline' | 'history'>;
  readonly #local: LocalWal;
  readonly #status: ArchiveStatus;

  constructor(dataDirectory: string, segmentSize: number, line: Pick<PrimaryWal, 'timeline' | 'history'>) {
    [this.size, this.#line] = [BigInt(segmentSize), line];
    this.#local = new LocalWal(dataDirectory, segmentSize);
    this.#status = new ArchiveStatus(dataDirectory);
  }

  nameAt(position: bigint): string {
    const { history, timeline } = this.#line;
    return walFileName(timelineOfSegment(history, timeline, position, this.size), position, this.size);
  }

  /** The begin of the first segment, from this position on, that pg_wal lacks in whole or in part. */
  async firstMissing(position: bigint): Promise<bigint> {
    const files = new Set(await namesIn(this.#status.wal));
    const done = new Set(await this.#status.names('done'));
    for (let begin = position - (position % this.size); ; begin += this.size) {
      const name = this.nameAt(begin);
      if (!files.has(name)) return begin;
      if (!done.has(name) && !(await this.#local.isFinished(name, this.nameAt(begin + this.size))))
        return begin;
    }
  }

  /** Whether pg_wal has WAL that would lead data on this timeline away from the primary's history. */
  async leadsAway(timeline: number): Promise<boolean> {
    const forks = this.#line.history.filter((fork) => fork.timeline >= timeline);
    const known = [...forks, this.#line].map((one) => one.timeline);
    if ((await this.#local.timelines()).some((one) => one > timeline && !known.includes(one))) return true;
    for (const fork of forks)
      if ((await this.#local.reachAfter(fork.timeline, fork.position)) !== undefined) return true;
    return false;
  }

  /** The files of earlier timelines that a replay would read in place of a needed one that is missing. */
  async substitutes(): Promise<readonly string[]> {
    const files = new Set((await namesIn(this.#status.wal)).filter((name) => SEGMENT_NAME.test(name)));
    return [...files].filter((name) => {
      const needed = this.nameAt(beginOf(name, Number(this.size)));
      return name < needed && !files.has(needed);
    });
  }
}

/** Where the replay begins after a copy or a rewind. Undefined once PostgreSQL has noted that in its control file. */
export async function labelledStart(dataDirectory: string): Promise<bigint | undefined> {
  const label = await ifExists(readFile(join(dataDirectory, 'backup_label'), 'utf8'));
  return parsePosition(/^START WAL LOCATION: (\S+)/m.exec(label ?? '')?.[1] ?? '');
}

import { open, readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { ifExists } from '../../../util/files/if-exists.js';
import { walFileName } from './timeline-history.js';

/** The sizes, in bytes, in all standard builds of PostgreSQL. The first page of a file has a longer header. */
const PAGE = 8_192n;
const PAGE_HEADER = 24n;
const FILE_HEADER = 40n;
const RECORD_HEADER = 24n;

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

  /** Whether the page with this position was written. An unused page has zeros or old WAL, and so a wrong address. */
  async hasPage(timeline: number, position: bigint): Promise<boolean> {
    const page = position - (position % PAGE);
    return (await this.#read(timeline, page + 8n, 8))?.readBigUInt64LE() === page;
  }

  /** The beginning of the last file that follows `position` without a gap, or `position` itself if none follows. */
  async lastFileFrom(timeline: number, position: bigint): Promise<bigint> {
    const next = position - (position % this.#segmentSize) + this.#segmentSize;
    return (await this.hasPage(timeline, next)) ? this.lastFileFrom(timeline, next) : position;
  }

  /**
   * Where the record ends that follows `position`, according to its header. Undefined if no record follows.
   * @param position the end of a record
   */
  async endOfNextRecord(timeline: number, position: bigint): Promise<bigint | undefined> {
    if (!(await this.hasPage(timeline, position))) return undefined;
    let at = this.#afterHeader(position);
    let left = BigInt((await this.#read(timeline, at, 4))?.readUInt32LE() ?? 0);
    if (left < RECORD_HEADER) return undefined;
    for (let room = PAGE - (at % PAGE); left > room; room = PAGE - (at % PAGE)) {
      left -= room;
      at = this.#afterHeader(at + room);
    }
    return at + left;
  }

  #afterHeader(position: bigint): bigint {
    if (position % this.#segmentSize === 0n) return position + FILE_HEADER;
    return position % PAGE === 0n ? position + PAGE_HEADER : position;
  }

  async #read(timeline: number, position: bigint, length: number): Promise<Buffer | undefined> {
    const path = join(this.#folder, walFileName(timeline, position, this.#segmentSize));
    // With a WAL archive, a promotion renames the last file of the old timeline.
    const file = (await ifExists(open(path))) ?? (await ifExists(open(`${path}.partial`)));
    try {
      const read = await file?.read(Buffer.alloc(length), 0, length, Number(position % this.#segmentSize));
      return read?.bytesRead === length ? read.buffer : undefined;
    } finally {
      await file?.close();
    }
  }
}

export async function timelinesIn(folder: string): Promise<readonly number[]> {
  const names = (await readdir(folder)).filter((name) => /^[0-9A-F]{24}$/.test(name));
  return [...new Set(names.map((name) => Number.parseInt(name.slice(0, 8), 16)))];
}

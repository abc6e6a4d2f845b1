import { open, type FileHandle } from 'node:fs/promises';
import { join } from 'node:path';
import { ifExists } from '../../../util/files/if-exists.js';
import { walFileName } from './timeline-history.js';
import { IN_PAGE, PAGE, PAGE_HEADER, roundDown, SEGMENT_HEADER, viewOf } from './wal-format.js';
import {
  includesStart,
  leftAt,
  lineageOf,
  timelinesAt,
  type Lineage,
} from '../../../domain/replication/ancestry.js';

/** The WAL of one timeline in a folder. */
export interface WalSource {
  readonly folder: string;
  readonly segmentSize: number;
  readonly timeline: number;
  /** With this, positions before a fork are also read from the files of the ancestors. */
  readonly history?: Lineage | undefined;
}

/** A single segment. Its file need not have its name. */
export interface SegmentFile {
  readonly path: string;
  readonly name: string;
  readonly segmentSize: number;
}

/** Reads grow from the first size to the second. Other tasks run between two reads. */
const SHORTEST_READ = 16 * PAGE;
const LONGEST_READ = 64 * PAGE;

/**
 * The pages of WAL files. What is missing or unreadable reads as zeros.
 *
 * A bigint for each record would be slow. So a place is a number: the distance from a multiple of 4 GB near the start.
 */
export class WalPages {
  readonly segmentSize: number;
  readonly timeline: number;
  /** Set once the disk has refused a read. */
  diskError: Error | undefined;
  readonly #source: WalSource | SegmentFile;
  readonly #lineage: Lineage;
  readonly #originHigh: number;
  /** Without a history: the timeline has begun by here. Only its first file has pages of an ancestor. */
  #ownFrom: number;
  #memory: Buffer | undefined;
  #cached = { from: 0, length: 0 };

  constructor(source: WalSource | SegmentFile, near: bigint) {
    this.#source = source;
    this.segmentSize = source.segmentSize;
    this.timeline = 'name' in source ? Number.parseInt(source.name.slice(0, 8), 16) : source.timeline;
    this.#lineage = lineageOf('name' in source ? [] : (source.history ?? []), this.timeline);
    this.#originHigh = Number(near >> 32n);
    this.#ownFrom = roundDown(this.placeOf(near), this.segmentSize) + this.segmentSize;
  }

  placeOf(position: bigint): number {
    return Number(position - this.positionOf(0));
  }

  positionOf(place: number): bigint {
    return (BigInt(this.#originHigh) << 32n) + BigInt(place);
  }

  /** Reads a position that is stored in WAL. */
  placeIn(bytes: DataView, offset: number): number {
    return (bytes.getUint32(offset + 4, true) - this.#originHigh) * 2 ** 32 + bytes.getUint32(offset, true);
  }

  /** Skips the header, if a page begins here. */
  afterHeader(place: number): number {
    if (place % PAGE !== 0) return place;
    return place + (place % this.segmentSize === 0 ? SEGMENT_HEADER : PAGE_HEADER);
  }

  /** The place after this many bytes of records. */
  advance(from: number, length: number): number {
    let place = from;
    for (let left = length; left > 0;) {
      place = this.afterHeader(place);
      const step = Math.min(left, roundDown(place, PAGE) + PAGE - place);
      place += step;
      left -= step;
    }
    return place;
  }

  /**
   * An unused page has zeros or old WAL, and so a wrong address. But a promotion may recycle what the old timeline had
   * after the fork at the same address.
   */
  isWritten(page: DataView, place: number): boolean {
    const position = this.positionOf(place);
    if (page.getBigUint64(IN_PAGE.address, true) !== position || position === 0n) return false;
    const timeline = page.getUint32(IN_PAGE.timeline, true);
    if (timeline === this.timeline) this.#ownFrom = Math.min(this.#ownFrom, place);
    if (timeline >= this.timeline) return true;
    return this.#lineage.length > 1
      ? includesStart(this.#lineage, timeline, position)
      : place < this.#ownFrom;
  }

  /** Reads ahead. The result is valid until the next call. */
  async next(place: number): Promise<DataView> {
    const memory = (this.#memory ??= Buffer.allocUnsafeSlow(LONGEST_READ));
    const { from, length } = this.#cached;
    if (place < from || place >= from + length) {
      const rest = roundDown(place, this.segmentSize) + this.segmentSize - place;
      this.#cached = {
        from: place,
        length: Math.min(Math.max(2 * length, SHORTEST_READ), LONGEST_READ, rest),
      };
      await this.#fill(memory.subarray(0, this.#cached.length), place);
    }
    return viewOf(memory, place - this.#cached.from, PAGE);
  }

  /** Reads only the page with this place. Undefined if it was not written. */
  async written(place: number): Promise<DataView | undefined> {
    const [page, begin] = [Buffer.allocUnsafe(PAGE), roundDown(place, PAGE)];
    await this.#fill(page, begin);
    return this.isWritten(viewOf(page), begin) ? viewOf(page) : undefined;
  }

  /** A copy of the bytes of records from this place on, without the page headers, whatever those say. */
  async content(from: number, length: number): Promise<DataView> {
    const bytes = new Uint8Array(length);
    for (let [place, done] = [from, 0]; done < length; place = roundDown(place, PAGE) + PAGE) {
      const page = await this.next(roundDown(place, PAGE));
      const offset = this.afterHeader(place) - roundDown(place, PAGE);
      const part = new Uint8Array(
        page.buffer,
        page.byteOffset + offset,
        Math.min(PAGE - offset, length - done),
      );
      bytes.set(part, done);
      done += part.length;
    }
    return viewOf(bytes);
  }

  /** A timeline's first file begins with a copy of its parent's WAL. A standby may have either file only in part. */
  async #fill(target: Buffer, place: number): Promise<void> {
    const [newest = this.timeline, ...ancestors] = timelinesAt(
      this.#lineage,
      this.positionOf(place),
      BigInt(this.segmentSize),
    );
    await this.#read(newest, target, place);
    for (const timeline of ancestors) {
      const length = Math.min(this.placeOf(leftAt(this.#lineage, timeline) ?? 0n) - place, target.length);
      let older: Buffer | undefined;
      for (let at = 0; at < length; at += PAGE) {
        if (this.isWritten(viewOf(target, at), place + at)) continue;
        older ??= await this.#read(timeline, Buffer.allocUnsafe(target.length), place);
        if (this.isWritten(viewOf(older, at), place + at))
          older.copy(target, at, at, Math.min(at + PAGE, length));
      }
    }
  }

  async #read(timeline: number, target: Buffer, place: number): Promise<Buffer> {
    const file = await this.#open(walFileName(timeline, this.positionOf(place), BigInt(this.segmentSize)));
    if (file === undefined) return target.fill(0);
    await this.#readAround(file, target, place - roundDown(place, this.segmentSize)).finally(() =>
      file.close(),
    );
    return target;
  }

  /** Reads all that the disk still gives. */
  async #readAround(file: FileHandle, target: Buffer, offset: number): Promise<void> {
    for (let at = 0; at < target.length;) {
      try {
        const { bytesRead } = await file.read(target, at, target.length - at, offset + at);
        if (bytesRead === 0) target.fill(0, at);
        at += bytesRead || target.length;
      } catch (error) {
        if (!(error instanceof Error && 'code' in error && error.code === 'EIO')) throw error;
        this.diskError = error;
        const nextPage = roundDown(at, PAGE) + PAGE;
        target.fill(0, at, nextPage);
        at = nextPage;
      }
    }
  }

  async #open(name: string): Promise<FileHandle | undefined> {
    const source = this.#source;
    if ('name' in source) return name === source.name ? ifExists(open(source.path)) : undefined;
    const path = join(source.folder, name);
    // With a WAL archive, a promotion renames the last file of the old timeline.
    return (await ifExists(open(path))) ?? ifExists(open(`${path}.partial`));
  }
}

/** Whether the page with this position was written. That says nothing about its records. */
export async function hasPage(source: WalSource | SegmentFile, position: bigint): Promise<boolean> {
  const pages = new WalPages(source, position);
  const page = await pages.written(pages.placeOf(position));
  // Files that seem unused get deleted.
  if (page === undefined && pages.diskError !== undefined) throw pages.diskError;
  return page !== undefined;
}

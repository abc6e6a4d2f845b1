import { open } from 'node:fs/promises';
import { join } from 'node:path';
import { ifExists } from '../../../util/files/if-exists.js';
import type { PageId } from '../wal/record-content.js';
import { viewOf } from '../wal/wal-format.js';
import { LAYOUT, type CrashedData } from './crashed-data.js';
import { TailDoubt } from './doubt.js';
import type { MapBit } from './map-bits.js';
import { hasValidChecksum } from './page-checksum.js';
import { pathOf } from './relation-files.js';

const PAGE_BYTES = LAYOUT['Database block size'];
const PAGES_PER_FILE = LAYOUT['Blocks per segment of large relation'];
const FORK_SUFFIXES = ['', '_fsm', '_vm', '_init'];
const ZEROS = Buffer.alloc(PAGE_BYTES);

interface FilePages {
  /** Any page of that fork. */
  readonly sample: PageId;
  /** For a page of the visibility map: the bits that the tail has cleared. */
  readonly blocks: Map<number, MapBit[]>;
}

const partOf = (block: number): number => Math.floor(block / PAGES_PER_FILE);

const keyOf = ({ relation: { tablespace, database, file }, fork }: PageId): string =>
  `${tablespace} ${database} ${file} ${fork}`;

/** Pages of relations, grouped by their forks. */
export class PageSet {
  readonly #files = new Map<string, FilePages>();

  get files(): Iterable<FilePages> {
    return this.#files.values();
  }

  /** @returns the bits that this page must have */
  add(page: PageId): MapBit[] {
    const { blocks } = this.#files.getOrInsertComputed(keyOf(page), () => ({
      sample: page,
      blocks: new Map(),
    }));
    return blocks.getOrInsert(page.block, []);
  }

  delete(page: PageId): void {
    this.#files.get(keyOf(page))?.blocks.delete(page.block);
  }
}

interface StoredPage {
  readonly block: number;
  /** All zeros if the page is missing. The next page overwrites it. */
  readonly page: Buffer;
}

/**
 * Reads pages of one fork from the disk.
 * @param first the path of the fork's first file
 * @throws TailDoubt if a page fails its checksum
 */
export async function* storedPages(
  { directory }: CrashedData,
  first: string,
  blocks: Iterable<number>,
  signal: AbortSignal,
): AsyncGenerator<StoredPage> {
  const page = Buffer.alloc(PAGE_BYTES);
  for (const [part, ofPart] of Map.groupBy(
    [...blocks].toSorted((a, b) => a - b),
    partOf,
  )) {
    await using file = await ifExists(open(join(directory, part > 0 ? `${first}.${part}` : first)));
    for (const block of ofPart) {
      signal.throwIfAborted();
      page.fill(0);
      await file?.read(page, 0, PAGE_BYTES, (block % PAGES_PER_FILE) * PAGE_BYTES);
      // A torn page can have its old header, and new rows.
      if (!page.equals(ZEROS) && !hasValidChecksum(viewOf(page), block))
        throw new TailDoubt('page', `block ${block} of ${first} fails its checksum`);
      yield { block, page };
    }
  }
}

/** @throws TailDoubt unless each page on the disk is missing, has only zeros, or was last changed before the fork, and has its bits */
export async function requireUnwritten(
  data: CrashedData,
  pages: PageSet,
  fork: bigint,
  signal: AbortSignal,
): Promise<void> {
  for (const { sample, blocks } of pages.files) {
    const suffix = FORK_SUFFIXES[sample.fork];
    if (suffix === undefined) throw new RangeError(`a record names the unknown fork ${sample.fork}`);
    const path = `${pathOf(data, sample.relation)}${suffix}`;
    for await (const { block, page } of storedPages(data, path, blocks.keys(), signal)) {
      if (blocks.get(block)?.some(({ byte, mask }) => (page.readUInt8(byte) & mask) === 0))
        throw new TailDoubt('page', `it has cleared a bit in block ${block} of ${path}`);
      if ((BigInt(page.readUInt32LE(0)) << 32n) + BigInt(page.readUInt32LE(4)) > fork)
        throw new TailDoubt('page', `it has reached block ${block} of ${path}`);
    }
  }
}

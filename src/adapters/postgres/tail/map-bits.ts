import { MANAGER, type PageId, type RecordContent } from '../wal/record-content.js';
import { LAYOUT } from './crashed-data.js';

/**
 * Most releases of PostgreSQL clear bits of the visibility map without naming that page in the record, and without a new
 * LSN. A member must not keep such a change: as a primary, it would not log the next one, and its standbys would keep the bit.
 */

const [ALL_VISIBLE, ALL_FROZEN] = [1, 2];
export const MAP_FORK = 2;
export const MAP_HEADER = 24;
const BLOCKS_PER_BYTE = 4;
const BLOCKS_PER_PAGE = (LAYOUT['Database block size'] - MAP_HEADER) * BLOCKS_PER_BYTE;

interface Clearing {
  /** Where the main data has its flags. */
  readonly flagsAt: number;
  /** Whatever else a record clears, this bit was set before it. */
  readonly bit: number;
  readonly isUpdate?: true;
}

const UPDATE: Clearing = { flagsAt: 7, bit: ALL_VISIBLE, isUpdate: true };
const LOCK: Clearing = { flagsAt: 7, bit: ALL_FROZEN };

/** By resource manager and type: INSERT, DELETE, UPDATE, HOT_UPDATE and LOCK, and then MULTI_INSERT and LOCK_UPDATED. */
const CLEARINGS: Partial<Record<number, Partial<Record<number, Clearing>>>> = {
  [MANAGER.heap]: {
    0x00: { flagsAt: 2, bit: ALL_VISIBLE },
    0x10: { flagsAt: 7, bit: ALL_VISIBLE },
    0x20: UPDATE,
    0x40: UPDATE,
    0x60: LOCK,
  },
  [MANAGER.heap2]: { 0x50: { flagsAt: 0, bit: ALL_VISIBLE }, 0x60: LOCK },
};

export interface MapBit {
  readonly page: PageId;
  readonly byte: number;
  readonly mask: number;
}

/** The bits that this record has cleared. */
export function clearedBits({ manager, type, blocks, record, main }: RecordContent): readonly MapBit[] {
  const clearing = CLEARINGS[manager]?.[type & 0x70];
  if (clearing === undefined) return [];
  const flags = record.getUint8(main + clearing.flagsAt);
  const [first, second] = [0, 1].map((wanted) => blocks.find(({ id }) => id === wanted));
  if (first === undefined) throw new RangeError('a heap record names no page');
  // An update names its new page first, and its old page only if that is another. Its first flag is for the old page.
  const flagged = clearing.isUpdate ? [second ?? first, first] : [first];
  return flagged
    .filter((_, flag) => flags & (1 << flag))
    .map(({ relation, block }) => ({
      page: { relation, fork: MAP_FORK, block: Math.floor(block / BLOCKS_PER_PAGE) },
      byte: MAP_HEADER + Math.floor((block % BLOCKS_PER_PAGE) / BLOCKS_PER_BYTE),
      mask: clearing.bit << (2 * (block % BLOCKS_PER_BYTE)),
    }));
}

/** The heap pages for which `theirs` has a bit that `own` lacks. Both are this block of a map, without its header. */
export function* pagesWithMissingBits(block: number, own: Buffer, theirs: Buffer): Generator<number> {
  for (const [at, byte] of theirs.entries()) {
    const missing = byte & ~own.readUInt8(at);
    for (let n = 0; n < BLOCKS_PER_BYTE; n += 1)
      if ((missing >> (2 * n)) & (ALL_VISIBLE | ALL_FROZEN))
        yield block * BLOCKS_PER_PAGE + at * BLOCKS_PER_BYTE + n;
  }
}

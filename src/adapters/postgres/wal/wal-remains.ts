import { crc32c } from './crc32c.js';
import type { RecordChain } from './record-chain.js';
import {
  ALIGNMENT,
  IN_RECORD,
  isCommit,
  lengthOf,
  matchesChecksum,
  PAGE,
  RECORD_HEADER,
  roundDown,
  viewOf,
} from './wal-format.js';
import type { WalPages } from './wal-pages.js';

/** The WAL that lies beyond the place where a replay stops. After a true end, there is none. */
export interface Remains {
  /** Where the first complete record begins. */
  readonly record: number | undefined;
  readonly hasCommit: boolean;
  readonly hasPage: boolean;
  readonly hasSegment: boolean;
}

type Stop = Pick<RecordChain, 'start' | 'page'>;

/** A longer record shows by the headers of its pages. */
const LONGEST_RECORD = 32 * PAGE;

/** @param longestHole after this many bytes without a written page, the search skips the rest of the segment */
export async function findRemains(
  pages: WalPages,
  stop: Stop,
  longestHole: number,
  signal: AbortSignal | undefined,
): Promise<Remains> {
  const segmentEnd = roundDown(stop.page, pages.segmentSize) + pages.segmentSize;
  let record: number | undefined;
  let hasCommit = false;
  let lastWritten = stop.page;
  // A page header has confirmed that all earlier pages belong to one record.
  const first = Math.max(roundDown(stop.start, PAGE), stop.page - PAGE);
  for (
    let page = first;
    page <= Math.min(segmentEnd, lastWritten + longestHole) && !hasCommit;
    page += PAGE
  ) {
    signal?.throwIfAborted();
    if (pages.isWritten(await pages.next(page), page)) lastWritten = Math.max(lastWritten, page);
    // The last page may have lost only its header.
    if (page > lastWritten + PAGE) continue;
    for (const { place, header } of await headersOn(pages, page, stop.start)) {
      if (record !== undefined && !isCommit(header)) continue;
      if (!isWhole(await pages.content(place, lengthOf(header)))) continue;
      record ??= place;
      hasCommit ||= isCommit(header);
    }
  }
  const later = await Promise.all([0, pages.segmentSize].map((step) => pages.written(segmentEnd + step)));
  return { record, hasCommit, hasPage: lastWritten > stop.page, hasSegment: later.some(Boolean) };
}

/** All that looks like the header of a record that was written after the one at `start`. */
async function headersOn(
  pages: WalPages,
  page: number,
  start: number,
): Promise<readonly { place: number; header: DataView }[]> {
  const from = Math.max(pages.afterHeader(page), start);
  const bytes = await pages.content(from, page + PAGE - from + RECORD_HEADER);
  const found = [];
  for (let place = from; place < page + PAGE; place += ALIGNMENT) {
    const length = bytes.getUint32(place - from, true);
    if (length < RECORD_HEADER || length > LONGEST_RECORD) continue;
    const previous = pages.placeIn(bytes, place - from + IN_RECORD.previous);
    const earliest = place === start ? start - pages.segmentSize : start;
    // The missing end of a cut record may happen to consist of zeros.
    const mayBeCut = place === start && place + length > page + PAGE;
    if (previous >= earliest && previous < place && !mayBeCut)
      found.push({ place, header: viewOf(bytes, place - from) });
  }
  return found;
}

/** Whether the record is complete on its page, and only seems longer because of one bit in its length. */
export async function hasFlippedLength(pages: WalPages, { start }: Stop): Promise<boolean> {
  const record = await pages.content(start, roundDown(start, PAGE) + PAGE - start);
  const claimed = lengthOf(record);
  for (let bit = 0; bit < 32; bit += 1) {
    record.setUint32(IN_RECORD.length, claimed ^ (1 << bit), true);
    if (isWhole(record)) return true;
  }
  return false;
}

function isWhole(record: DataView): boolean {
  const length = lengthOf(record);
  if (length < RECORD_HEADER || length > record.byteLength) return false;
  return matchesChecksum(record, crc32c(record, RECORD_HEADER, length));
}

import { stat } from 'node:fs/promises';
import { join } from 'node:path';
import { namesIn, WAL } from '../disk/layout.js';
import { hasPage } from './wal-pages.js';
import { beginOf, SEGMENT_NAME } from './wal-segment.js';

/** Two positions in the WAL: where a replay is, and where the WAL on the member's own disk ends. */
export interface ReplayPlace {
  readonly at: bigint;
  readonly end: bigint;
}

/**
 * @param current the file that PostgreSQL is replaying
 * @returns undefined if no later file is written, as while the WAL comes from the archive
 */
export async function replayPlace(dataDirectory: string, current: string): Promise<ReplayPlace | undefined> {
  const folder = join(dataDirectory, WAL);
  const later = (await namesIn(folder)).filter(
    (name) => SEGMENT_NAME.test(name) && name.slice(8) > current.slice(8),
  );
  // Recycled files of an old timeline have the numbers of the new one's segments.
  const names = [...new Map(later.sort().map((name) => [name.slice(8), name])).values()].sort((a, b) =>
    a.slice(8) < b.slice(8) ? -1 : 1,
  );
  let place: ReplayPlace | undefined;
  // The recycled files follow the written ones, and there may be thousands.
  for (let [low, high] = [0, names.length]; low < high;) {
    const middle = Math.floor((low + high) / 2);
    const name = names[middle] ?? '';
    const path = join(folder, name);
    const { size: segmentSize } = await stat(path);
    const begin = beginOf(name, segmentSize);
    if (await hasPage({ path, name, segmentSize }, begin)) {
      place = { at: beginOf(current, segmentSize), end: begin + BigInt(segmentSize) };
      low = middle + 1;
    } else high = middle;
  }
  return place;
}

import { constants, open, type FileHandle } from 'node:fs/promises';
import { pipeline } from 'node:stream/promises';
import { createGunzip } from 'node:zlib';
import type { LogSpan } from '../../../domain/observation/logs.js';

/** The part of a log file that has a span of time, and a little more. */
export interface FileWindow {
  readonly bytes: Buffer;
  /** Whether it begins where the file does. */
  readonly isFromStart: boolean;
  /** Whether the span may begin before it. */
  readonly isCut: boolean;
}

interface Search extends LogSpan {
  /** The first time in a part of the file. */
  readonly timeIn: (text: string) => number | undefined;
  /** If the span has more bytes, the window has its end. */
  readonly most: number;
}

const BLOCK = 16 * 1_024;

/** How far a search looks for the end of one long message. */
const LONGEST_PROBE = 1_024 ** 2;

export async function readWindow(path: string, search: Search, signal: AbortSignal): Promise<FileWindow> {
  // A pipe must not block a thread.
  await using file = await open(path, constants.O_RDONLY | constants.O_NONBLOCK);
  const found = await file.stat();
  if (!found.isFile()) throw new Error('it is no regular file');
  if (path.endsWith('.gz')) return await unpack(file, search, signal);
  const [first] = await bisect(
    file,
    found.size,
    search,
    (at) => at === undefined || at >= search.since,
    signal,
  );
  const [, last] = await bisect(
    file,
    found.size,
    search,
    (at) => at !== undefined && at > search.until,
    signal,
  );
  // Processes write their lines not quite in the order of their times.
  const [wanted, end] = [Math.max(0, first - BLOCK), Math.min(found.size, last + 2 * BLOCK)];
  const start = Math.max(wanted, end - search.most);
  return {
    bytes: await bytesAt(file, start, Math.max(0, end - start)),
    isFromStart: start === 0,
    isCut: start > wanted,
  };
}

async function bytesAt(file: FileHandle, position: number, length: number): Promise<Buffer> {
  const { buffer, bytesRead } = await file.read(Buffer.allocUnsafe(length), 0, length, position);
  return buffer.subarray(0, bytesRead);
}

/** Narrows down the position from which on the times are late. It reads about 30 blocks of a terabyte. */
async function bisect(
  file: FileHandle,
  size: number,
  { timeIn }: Search,
  isLate: (at: number | undefined) => boolean,
  signal: AbortSignal,
): Promise<readonly [number, number]> {
  let [low, high] = [0, size];
  while (high - low > BLOCK) {
    const middle = Math.floor((low + high) / 2);
    let [at, position]: [number | undefined, number] = [undefined, middle];
    for (; at === undefined && position < Math.min(size, middle + LONGEST_PROBE); position += BLOCK / 2) {
      signal.throwIfAborted();
      at = timeIn((await bytesAt(file, position, BLOCK)).toString());
    }
    if (isLate(at)) high = middle;
    else low = middle;
  }
  return [low, high];
}

/** A compressed file can only be read from its start. zlib works on another thread, and few blocks are parsed. */
async function unpack(
  file: FileHandle,
  { timeIn, since, until, most }: Search,
  signal: AbortSignal,
): Promise<FileWindow> {
  const blocks: Buffer[] = [];
  let [size, isFromStart, isCut, isDone] = [0, true, false, false];
  const drop = (): void => {
    size -= blocks.shift()?.length ?? 0;
    isFromStart = false;
  };
  const keep = async (source: AsyncIterable<Buffer>): Promise<void> => {
    for await (const block of source) {
      const at = timeIn(block.toString('utf8', 0, BLOCK / 8));
      if (at !== undefined && at < since) while (blocks.length > 1) drop();
      size += block.length;
      blocks.push(block);
      isCut ||= size > most;
      while (size > most) drop();
      isDone = at !== undefined && at > until;
      if (isDone) return;
    }
  };
  await pipeline(file.createReadStream({ autoClose: false }), createGunzip({ chunkSize: 8 * BLOCK }), keep, {
    signal,
  }).catch((error: unknown) => {
    if (!isDone) throw error;
  });
  return { bytes: Buffer.concat(blocks), isFromStart, isCut };
}

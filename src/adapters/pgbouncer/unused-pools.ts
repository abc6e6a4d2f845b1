import { Socket } from 'node:net';

const DATA_ROW = 'D'.charCodeAt(0);
/** A type and a length. The length counts itself, but not the type. */
const HEADER = 5;
/** `database` and `user`. */
const NAMES = 2;
const [ONE, NINE] = ['1'.charCodeAt(0), '9'.charCodeAt(0)];

/** Whether the row of SHOW POOLS at `start` has a number other than 0 after its names. */
function isUsed(bytes: Buffer, start: number, end: number): boolean {
  for (let at = start + HEADER + 2, column = 0; at + 4 <= end; column += 1) {
    const length = bytes.readInt32BE(at);
    const first = bytes[at + 4] ?? 0;
    if (column >= NAMES && length > 0 && first >= ONE && first <= NINE) return true;
    at += 4 + Math.max(0, length);
  }
  return false;
}

/** Which of the unused pools to leave out: all, or those for which the function returns true. */
export type Omitted = 'unused' | ((database: string, user: string) => boolean);

function isOmitted(omitted: Omitted | undefined, bytes: Buffer, start: number, end: number): boolean {
  if (omitted === undefined || bytes[start] !== DATA_ROW || isUsed(bytes, start, end)) return false;
  if (omitted === 'unused') return true;
  const database = start + HEADER + 2 + 4;
  const user = database > end ? Infinity : database + Math.max(0, bytes.readInt32BE(database - 4)) + 4;
  // The reader of the rows reports an answer that has no such columns.
  if (user > end) return false;
  return omitted(
    bytes.toString('utf8', database, user - 4),
    bytes.toString('utf8', user, user + bytes.readInt32BE(user - 4)),
  );
}

/**
 * A socket that can drop the pools without any client or server from the answer to SHOW POOLS. PgBouncer keeps a pool for
 * each role that has ever logged in, and `pg` would spend far more time on their rows than this scan of the bytes.
 */
export class PoolFilteringSocket extends Socket {
  /** Change this only between two answers. */
  omitted: Omitted | undefined;
  /** The beginning of a message whose end has not arrived. */
  #rest: Buffer = Buffer.alloc(0);

  override emit(event: string, ...values: unknown[]): boolean {
    const [chunk] = values;
    if (
      event !== 'data' ||
      !Buffer.isBuffer(chunk) ||
      (this.omitted === undefined && this.#rest.length === 0)
    )
      return super.emit(event, ...values);
    const bytes = this.#rest.length === 0 ? chunk : Buffer.concat([this.#rest, chunk]);
    const kept: Buffer[] = [];
    let start = 0;
    while (start + HEADER <= bytes.length) {
      const end = start + 1 + bytes.readUInt32BE(start + 1);
      if (end > bytes.length) break;
      if (!isOmitted(this.omitted, bytes, start, end)) kept.push(bytes.subarray(start, end));
      start = end;
    }
    this.#rest = bytes.subarray(start);
    return kept.length === 0 || super.emit(event, Buffer.concat(kept));
  }
}

/**
 * The framing of PostgreSQL's protocol: https://www.postgresql.org/docs/current/protocol-message-formats.html.
 * Strings in the relay are bytes, one for each character (latin1), so that no encoding can damage them.
 */
import { CarryObstacle } from '../obstacle.js';

const HEADER = 5;
const EMPTY = Buffer.alloc(0);

export const SSL_REQUEST = 80_877_103;
export const GSS_REQUEST = 80_877_104;
export const CANCEL_REQUEST = 80_877_102;

export interface FrameReader {
  /** How many bytes of a body `read` gets at a time. With 0, it is called once, at the end, and without the body. */
  window(type: string): number;
  /** `body` is the whole body if `isFirst` and `isLast` are both true. */
  read(type: string, body: Buffer, isFirst: boolean, isLast: boolean): void;
}

/** Finds the messages in a stream. It keeps at most one window, however long a message is. */
export class Framer {
  readonly #reader: FrameReader;
  #headerBytes = 0;
  #type = '';
  #length = 0;
  #left = 0;
  #window = 0;
  #isFirst = true;
  #kept = EMPTY;
  #keptBytes = 0;

  constructor(reader: FrameReader) {
    this.#reader = reader;
  }

  get isBetweenMessages(): boolean {
    return this.#headerBytes === 0;
  }

  /** @throws CarryObstacle if a length is impossible */
  push(chunk: Buffer): void {
    for (let at = 0; at < chunk.length;) {
      while (this.#headerBytes < HEADER) {
        const byte = chunk[at++];
        if (byte === undefined) return;
        if (this.#headerBytes++ === 0) this.#type = String.fromCharCode(byte);
        else this.#length = (this.#length << 8) | byte;
        if (this.#headerBytes === HEADER) this.#begin();
      }
      at = this.#window === 0 ? this.#skip(chunk, at) : this.#gather(chunk, at);
    }
  }

  #begin(): void {
    if (this.#length < 4) throw new CarryObstacle('protocol', 'length');
    this.#left = this.#length - 4;
    this.#window = this.#reader.window(this.#type);
    this.#isFirst = true;
  }

  #skip(chunk: Buffer, at: number): number {
    const size = Math.min(this.#left, chunk.length - at);
    this.#left -= size;
    if (this.#left === 0) this.#deliver(EMPTY);
    return at + size;
  }

  #gather(chunk: Buffer, at: number): number {
    const wanted = Math.min(this.#window, this.#keptBytes + this.#left);
    const size = Math.min(wanted - this.#keptBytes, chunk.length - at);
    this.#left -= size;
    if (size === wanted) this.#deliver(chunk.subarray(at, at + size));
    else if (size > 0) {
      if (this.#keptBytes === 0) this.#kept = Buffer.allocUnsafe(wanted);
      this.#keptBytes += chunk.copy(this.#kept, this.#keptBytes, at, at + size);
      if (this.#keptBytes === wanted) this.#deliver(this.#kept);
    }
    return at + size;
  }

  #deliver(body: Buffer): void {
    const isFirst = this.#isFirst;
    this.#isFirst = false;
    this.#kept = EMPTY;
    this.#keptBytes = 0;
    if (this.#left === 0) this.#headerBytes = 0;
    this.#reader.read(this.#type, body, isFirst, this.#left === 0);
  }
}

export function int16(value: number): Buffer {
  return Buffer.of(value >> 8, value);
}

export function int32(value: number): Buffer {
  return Buffer.of(value >> 24, value >> 16, value >> 8, value);
}

/** A string becomes its bytes and a terminating zero. The first message of a connection has the type ''. */
export function frame(type: string, ...parts: readonly (Buffer | string)[]): Buffer {
  const body = parts.map((part) => (typeof part === 'string' ? Buffer.from(`${part}\0`, 'latin1') : part));
  const length = body.reduce((sum, part) => sum + part.length, 4);
  return Buffer.concat([Buffer.from(type, 'latin1'), int32(length), ...body]);
}

export function stringsIn(body: Buffer): string[] {
  return body.toString('latin1').split('\0');
}

/** The string at `from`. It is cut short if its end is missing. */
export function stringAt(body: Buffer, from: number): string {
  const end = body.indexOf(0, from);
  return body.toString('latin1', from, end === -1 ? body.length : end);
}

/** The fields of an ErrorResponse, by their letters. */
export function fieldsOf(body: Buffer): ReadonlyMap<string, string> {
  return new Map(stringsIn(body).map((field) => [field.slice(0, 1), field.slice(1)]));
}

/** The first values of the list at `from` in a DataRow or a Bind. @throws RangeError if they are incomplete */
export function valuesAt(body: Buffer, from: number, most = Infinity): (string | undefined)[] {
  let at = from + 2;
  return Array.from({ length: Math.min(most, body.readUInt16BE(from)) }, () => {
    const length = body.readInt32BE(at);
    at += 4 + Math.max(0, length);
    if (at > body.length) throw new RangeError('a value is longer than its message');
    return length < 0 ? undefined : body.toString('latin1', at - length, at);
  });
}

export function fatal(code: string, text: string): Buffer {
  return frame('E', 'SFATAL', 'VFATAL', `C${code}`, `M${text}`, '');
}

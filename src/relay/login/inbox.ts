import type { Socket } from 'node:net';

const HEADER = 5;
/** No message of PgBouncer's own is longer. */
const LONGEST = 65_536;

/** What PgBouncer sends before a session has its backend. */
export class Inbox {
  readonly #socket: Socket;
  readonly #signal: AbortSignal;
  #bytes = Buffer.alloc(0);
  #wake = (): void => undefined;

  constructor(socket: Socket, signal: AbortSignal) {
    this.#socket = socket;
    this.#signal = signal;
    signal.addEventListener('abort', () => this.#wake());
  }

  get bytes(): Buffer {
    return this.#bytes;
  }

  add(chunk: Buffer): void {
    if (this.#signal.aborted) return;
    this.#bytes = Buffer.concat([this.#bytes, chunk]);
    if (this.#bytes.length > LONGEST) this.#socket.pause();
    this.#wake();
  }

  /** @throws the reason of the signal */
  async fill(length = 1): Promise<void> {
    while (!this.#signal.aborted && this.#bytes.length < length)
      await new Promise<void>((resolve) => (this.#wake = resolve));
    this.#signal.throwIfAborted();
  }

  /** Waits for the next message, and leaves it here. @returns its body, unless it has another type or is too long */
  async peek(type: string): Promise<Buffer | undefined> {
    await this.fill(HEADER);
    const end = 1 + this.#bytes.readInt32BE(1);
    if (this.#bytes.toString('latin1', 0, 1) !== type || end < HEADER || end > LONGEST) return undefined;
    await this.fill(end);
    return this.#bytes.subarray(HEADER, end);
  }

  /** Removes the message whose body `peek` has returned. */
  remove(body: Buffer): void {
    this.#bytes = this.#bytes.subarray(HEADER + body.length);
  }
}

import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';

/**
 * Calls `callback` for each line of a stream. The caller must handle errors on the stream itself. readline emits each
 * of these errors a second time, so it gets a no-op error handler. Without one, the process would crash.
 */
export function onLine(stream: Readable, callback: (line: string) => void): void {
  createInterface(stream).on('line', callback).on('error', ignore);
}

/** The first line of a stream. If the stream ends without a line, the promise stays pending forever. */
export function firstLine(stream: Readable): Promise<string> {
  return new Promise((resolve) => onLine(stream, resolve));
}

function ignore(): void {
  // The error handler of the stream has already handled this error.
}

import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';

/**
 * Calls `callback` for each line of a stream. The caller must add an error handler to the stream. Node's readline
 * interface, which this function uses, emits each stream error a second time. This function ignores the duplicate with
 * an empty handler. Without that handler, the duplicate would crash the process.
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

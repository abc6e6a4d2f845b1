import type { Stats } from 'node:fs';
import { readFile, stat } from 'node:fs/promises';
import { uptime } from 'node:process';
import type { Milliseconds } from '../../domain/time.js';

/** Some file systems count in seconds, so a second change within this time may leave the file's times as they are. */
const SETTLED_AFTER: Milliseconds = 1_500;

/** On a network mount or a failed disk, only opening the file shows the truth. */
const TRUSTED_FOR: Milliseconds = 15_000;

const [LARGEST_FILE, MOST_FILES] = [64 * 1_024, 64];

interface Entry {
  readonly stamp: string;
  readonly firstSeen: Milliseconds;
  content?: { readonly bytes: Buffer; readonly at: Milliseconds };
}

/** The daemons read some small files in every round. While such a file is unchanged, one call replaces four or five. */
export class FileCache {
  readonly #entries = new Map<string, Entry>();
  readonly #now: () => Milliseconds;

  /** @param now must keep pace with the file system, which the virtual time of a test does not */
  constructor(now = (): Milliseconds => 1_000 * uptime()) {
    this.#now = now;
  }

  /** Like `readFile`. */
  async read(path: string): Promise<Buffer> {
    return this.readWith(path, await stat(path), () => readFile(path));
  }

  /** @param found what `stat` has just returned */
  async readWith<T extends Buffer | undefined>(
    path: string,
    found: Stats,
    read: () => Promise<T>,
  ): Promise<T | Buffer> {
    const [entry, at] = [this.#entryOf(path, found), this.#now()];
    if (entry.content !== undefined && at - entry.content.at < TRUSTED_FOR)
      return Buffer.from(entry.content.bytes);
    const bytes = await read();
    // The size of a pipe, or of a file in /proc or /sys, says nothing about its content.
    const isPlain = bytes?.length === found.size && found.size > 0 && found.size <= LARGEST_FILE;
    if (isPlain && at - entry.firstSeen >= SETTLED_AFTER) entry.content = { bytes: Buffer.from(bytes), at };
    return bytes;
  }

  #entryOf(path: string, { dev, ino, size, mtimeMs, ctimeMs }: Stats): Entry {
    const stamp = [dev, ino, size, mtimeMs, ctimeMs].join(' ');
    let entry = this.#entries.get(path);
    if (entry?.stamp === stamp) return entry;
    if (this.#entries.size >= MOST_FILES) this.#entries.clear();
    entry = { stamp, firstSeen: this.#now() };
    this.#entries.set(path, entry);
    return entry;
  }
}

export const fileCache = new FileCache();

// The results of all runs in this checkout. One line is appended for each, so an interruption loses nothing.
import { appendFileSync, existsSync, mkdirSync, readFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { hasFailed, type Result } from './results.js';

/** A test file, and a hash of the code and settings that it runs with. */
export interface Keyed {
  readonly id: string;
  readonly key: string;
}

/** A line without a result discards the earlier results for its key. */
interface Line extends Keyed {
  readonly at: string;
  readonly result?: Result;
}

export class Journal {
  readonly #lines: Line[];

  constructor(private readonly path: string) {
    mkdirSync(dirname(path), { recursive: true });
    this.#lines = existsSync(path) ? readFileSync(path, 'utf8').split('\n').flatMap(parsed) : [];
  }

  /** The results for this file and key, oldest first. */
  results({ id, key }: Keyed): readonly Result[] {
    const own = this.#lines.filter((line) => line.id === id && line.key === key);
    const discarded = own.findLastIndex(({ result }) => result === undefined);
    return own.slice(discarded + 1).flatMap(({ result }) => result ?? []);
  }

  add({ id, key }: Keyed, result: Result): void {
    this.#append({ id, key, at: new Date().toISOString(), result });
  }

  discard(file: Keyed): void {
    if (this.results(file).length > 0)
      this.#append({ id: file.id, key: file.key, at: new Date().toISOString() });
  }

  #append(line: Line): void {
    this.#lines.push(line);
    // The newline comes first, so that a line that was cut off does not spoil the next one.
    appendFileSync(this.path, `\n${JSON.stringify(line)}`);
  }
}

export function isPass(result: Result): boolean {
  return !hasFailed(result) && result.skipped.length === 0;
}

function parsed(text: string): Line[] {
  try {
    return [JSON.parse(text) as Line];
  } catch {
    return [];
  }
}

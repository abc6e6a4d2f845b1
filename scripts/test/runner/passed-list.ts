// The files that have passed for a release. Unlike the journal, the list is committed, and outlasts a fix.
import { appendFileSync, existsSync, readFileSync } from 'node:fs';

export const passedFile = '.ci/passed.txt';

/** Each line has a version of pgcm, and the id of a test file. */
export class PassedList {
  readonly #lines: Set<string>;
  readonly #failed = new Set<string>();

  constructor(
    private readonly path: string,
    private readonly version: string,
  ) {
    this.#lines = new Set(existsSync(path) ? readFileSync(path, 'utf8').split(/\r?\n/) : []);
  }

  has(id: string): boolean {
    return this.#lines.has(this.#lineOf(id));
  }

  /** A file that passes only in its repeat is flaky, and stays off the list. */
  note(id: string, isPassed: boolean): void {
    if (!isPassed) this.#failed.add(id);
    if (this.#failed.has(id) || this.has(id)) return;
    this.#lines.add(this.#lineOf(id));
    appendFileSync(this.path, `${this.#lineOf(id)}\n`);
  }

  #lineOf(id: string): string {
    return `${this.version} ${id}`;
  }
}

import { join } from 'node:path';
import { BackgroundJob } from '../../../util/tasks/background-job.js';
import { monotonic } from '../../../util/time/clock.js';
import { namesIn } from '../disk/layout.js';

/** pg_basebackup reports only bytes, but many small files take as long as a large one. Tablespaces are not counted. */

/** SQL for the number of files in a server's databases. */
export const DATABASE_FILES = `(SELECT count(*)
  FROM (SELECT db FROM pg_ls_dir('base', true, false) AS db WHERE db ~ '^[0-9]+$' OFFSET 0) AS dbs,
       pg_ls_dir('base/' || db, true, false))`;

/** A count may take a twentieth of the time. */
const REST = 20;

/** Counts the files that a copy has written so far. */
export class CopiedFiles {
  readonly #base: string;
  readonly #total: number;
  readonly #job = new BackgroundJob();
  #done = 0;
  #nextAt = 0;

  constructor(folder: string, total: number) {
    this.#base = join(folder, 'base');
    this.#total = total;
  }

  /** Returns the last count, and begins the next one. */
  look(): { readonly done: number; readonly total: number } {
    // The next look tries again.
    if (monotonic() >= this.#nextAt) this.#job.start(() => this.#count().catch(() => undefined));
    return { done: this.#done, total: Math.max(this.#done, this.#total) };
  }

  async #count(): Promise<void> {
    const began = monotonic();
    let done = 0;
    for (const database of await namesIn(this.#base))
      done += (await namesIn(join(this.#base, database))).length;
    this.#done = done;
    this.#nextAt = monotonic() + REST * (monotonic() - began);
  }
}

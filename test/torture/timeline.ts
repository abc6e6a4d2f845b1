import { appendFileSync } from 'node:fs';
import { machineClock } from '../../bench/common/clock.js';
import type { WriterRecord } from './records.js';

const stallMs = 1_000;

/** The event log of the torture test (not a PostgreSQL timeline). Each line is printed, and written to a file. */
export class Timeline {
  readonly #start = machineClock();
  readonly #seen: { count: number; last: number; errors: number; told: boolean };
  /** One entry for each primary so far, such as "10.77.0.11 acknowledges writes on timeline 2". */
  readonly #primaries = new Set<string>();
  #primary = '';
  #isDouble = false;

  constructor(
    private readonly file: string,
    private readonly print: (line: string) => void,
  ) {
    this.#seen = { count: 0, last: this.#start, errors: 0, told: false };
  }

  say(what: string): void {
    this.#write(machineClock(), what);
  }

  /**
   * Processes the write results that the test clients have added since the last call. Logs long gaps between writes,
   * and the first write on each new primary.
   */
  follow(records: readonly WriterRecord[]): void {
    const seen = this.#seen;
    for (; seen.count < records.length; seen.count++) {
      const record = records[seen.count];
      if (record?.kind === 'refused') seen.errors++;
      if (record?.kind === 'warned') this.#write(record.done, `a client got a warning: ${record.message}`);
      if (record?.kind === 'carried')
        this.#write(record.done, `the session of client ${record.client} was carried`);
      if (record?.kind === 'wrong')
        this.#write(
          record.done,
          `the session of client ${record.client} has a wrong state: ${record.message}`,
        );
      if (record?.kind !== 'acknowledged') continue;
      const { done, server, timeline } = record;
      const stall = done - seen.last;
      if (stall > stallMs) {
        this.#write(
          done,
          `no write was acknowledged for ${seconds(stall)}; during this time, clients got ${seen.errors} errors`,
        );
        seen.told = false;
      }
      seen.errors = 0;
      seen.last = Math.max(seen.last, done);
      const primary = `${server} acknowledges writes on timeline ${timeline}`;
      if (primary !== this.#primary) this.#newPrimary(done, primary);
    }
    if (!seen.told && machineClock() - seen.last > 10 * stallMs) {
      seen.told = true;
      this.say(`no write has been acknowledged for ${seconds(10 * stallMs)}`);
    }
  }

  /** Logs each new primary. Also logs the first split brain, in which a former primary acknowledges writes again. */
  #newPrimary(at: number, primary: string): void {
    if (!this.#primaries.has(primary)) this.#write(at, primary);
    else if (!this.#isDouble) {
      this.#isDouble = true;
      this.#write(at, `${primary} again, although another server has acknowledged writes in the meantime`);
    }
    this.#primaries.add(primary);
    this.#primary = primary;
  }

  #write(at: number, what: string): void {
    const line = `${((at - this.#start) / 1_000).toFixed(1).padStart(7)} s  ${what}`;
    appendFileSync(this.file, `${line}\n`);
    this.print(line);
  }
}

export function seconds(ms: number): string {
  return `${(ms / 1_000).toFixed(1)} s`;
}

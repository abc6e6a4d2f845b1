import { type Flow, some } from '../servers.js';
import type { ComparedTable } from './contents.js';

/** So little is compared again after every change, even in the pause. */
const NEGLIGIBLE_PAGES = 128;

/** A table stands for its namesakes, because a job may go through the schemas one by one. */
const keyOf = ({ database }: Flow, { relname }: ComparedTable): string => JSON.stringify([database, relname]);

/**
 * In the catalogs, GRANTs on two schemas look like a swap of their names that was undone. Only the rows tell. So that a job
 * that keeps granting cannot hold up a switch, one command compares a table once for this doubt.
 */
export class SwapDoubts {
  readonly #say: (text: string) => Promise<void>;
  readonly #refuted = new Set<string>();
  readonly #warned = new Set<string>();

  constructor(say: (text: string) => Promise<void>) {
    this.#say = say;
  }

  /** The table was equal, although its schema had changed. */
  refute(flow: Flow, table: ComparedTable): void {
    this.#refuted.add(keyOf(flow, table));
  }

  /** @returns those of the doubtful tables that are not compared again, after a warning */
  async waive(flow: Flow, doubtful: readonly ComparedTable[]): Promise<ReadonlySet<ComparedTable>> {
    const tables = doubtful.filter((table) => this.#refuted.has(keyOf(flow, table)));
    if (tables.reduce((sum, { pages }) => sum + pages, 0) <= NEGLIGIBLE_PAGES) return new Set();
    const warning =
      `Warning: database ${flow.database}: the schemas of ${some(tables.map(({ name }) => name))} keep changing, and pgcm takes that for GRANTs. ` +
      `If they swap their names during this command, rows may go to the wrong table. In that case, compare these tables with those on ${flow.from.title}, and keep that server until then`;
    if (!this.#warned.has(warning)) await this.#say(warning);
    this.#warned.add(warning);
    return new Set(tables);
  }
}

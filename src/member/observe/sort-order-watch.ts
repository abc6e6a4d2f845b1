import { isDeepStrictEqual } from 'node:util';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import { sortVerdict, type Collations, type SortOrderStore } from '../../domain/checks/sort-order.js';
import type { SortVerdict, SortVersions } from '../../domain/checks/sort-order.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import { LogOnce } from '../../util/tasks/log-once.js';
import type { SharedState } from '../shared.js';
import { superviseRounds } from '../../util/tasks/rounds.js';
import { nextBeat } from '../../util/time/beat.js';
import type { Chore } from '../../util/tasks/chores.js';

export interface SortOrderWatchOptions {
  readonly member: string;
  readonly shared: Pick<SharedState, 'coordination' | 'trusted' | 'report'>;
  readonly collations: Collations;
  readonly store: SortOrderStore;
  /** Called when this member's libraries have changed. */
  readonly onChange: () => void;
  readonly log: Log;
}

/** The primary stores how it sorts text, and every member compares its own libraries with that. */
export class SortOrderWatch implements Chore {
  readonly name = 'comparing the sort order';
  readonly every = superviseRounds.sortOrder;
  readonly #options: SortOrderWatchOptions;
  readonly #problems = new LogOnce();
  #own: readonly SortVersions[] = [];
  #dueAt: Milliseconds = 0;

  constructor(options: SortOrderWatchOptions) {
    this.#options = options;
  }

  get verdict(): SortVerdict | undefined {
    const { shared, member } = this.#options;
    return sortVerdict(shared.coordination ?? {}, member, ...this.#own);
  }

  /** Call this before the member can be promoted. */
  measure(signal: AbortSignal): Promise<void> {
    return this.#attempt('measure', signal, async () => {
      const { collations } = this.#options;
      const [before, own] = [
        this.#own,
        [await collations.running(signal), await collations.installed(signal)],
      ];
      this.#own = own;
      if (!isDeepStrictEqual(before, own)) this.#options.onChange();
    });
  }

  async look(signal: AbortSignal): Promise<void> {
    await this.measure(signal);
    if (!this.#isSettledPrimary) this.#dueAt = 0;
    else if (monotonic() >= this.#dueAt) await this.#attempt('survey', signal, () => this.#survey(signal));
  }

  get #isSettledPrimary(): boolean {
    const { shared, member } = this.#options;
    const record = shared.trusted;
    const isPrimary = record?.primary === member && shared.report(member)?.primaryOf === record.timeline;
    return isPrimary && shared.coordination?.moves.length === 0;
  }

  async #survey(signal: AbortSignal): Promise<void> {
    const { shared, collations, store } = this.#options;
    const [found, running] = [await collations.inUse(signal), await collations.running(signal)];
    const known = shared.coordination?.sortOrder;
    const glibc = running.glibc || (known ?? (await collations.installed(signal))).glibc;
    const order = { ...found, ...running, glibc };
    if (!this.#isSettledPrimary) return;
    if (!isDeepStrictEqual(order, known)) await store.put(order, signal);
    this.#dueAt = order.stale.length > 0 ? 0 : nextBeat(superviseRounds.collations);
  }

  async #attempt(name: string, signal: AbortSignal, work: () => Promise<void>): Promise<void> {
    const text = 'pgcm could not find out how this member sorts text';
    const report = (error: string): void => this.#options.log.warn(events.nativeError, { error }, text);
    await this.#problems.attempt(name, work, report, () => signal.aborted);
  }
}

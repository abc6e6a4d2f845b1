import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import type { Revision } from '../../domain/routing/route.js';
import type { HistoryFeed } from '../../domain/stores.js';
import { switchoverOutcomes, type SwitchoverReport } from '../../domain/cluster/switchover.js';
import type { Limit, Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import { runWithDeadline } from '../../util/time/deadline.js';
import { Latest } from '../../util/tasks/latest.js';
import { LogOnce } from '../../util/tasks/log-once.js';
import type { Service } from '../../util/tasks/service-group.js';
import { Tally } from '../../util/tally.js';
import { superviseRounds } from '../../util/tasks/rounds.js';

export interface HistoryWatchOptions {
  readonly history: HistoryFeed;
  readonly log: Log;
  /** The timeout for reading the switchover history from etcd (the option etcd-timeout). */
  readonly timeout: Limit;
  /** The time between two reads. By default 15 s. */
  readonly interval?: Milliseconds;
  /** If nobody scrapes the metrics for this long, supervise stops reading the history. By default 10 min. */
  readonly interest?: Milliseconds;
}

const IDLE_AFTER: Milliseconds = 600_000;

/**
 * Counts finished switchovers for the metrics. `pgcm failover` exits too soon to be scraped, but it adds a report to
 * the switchover history in etcd. The size of the history cannot serve as a counter, because old reports are deleted.
 * So each `pgcm supervise` counts the new reports itself. It starts counting when its metrics are first scraped.
 */
export class HistoryWatch implements Service {
  readonly name = 'history-watch';
  readonly outcomes = new Tally<string>(switchoverOutcomes);
  readonly #options: HistoryWatchOptions;
  readonly #scrapedAt = new Latest<Milliseconds>(-Infinity);
  #lastRevision: Revision | undefined;
  #last: SwitchoverReport | undefined;
  readonly #problems = new LogOnce();

  constructor(options: HistoryWatchOptions) {
    this.#options = options;
  }

  /**
   * The report of the newest switchover. It is undefined if there is no report, or if this process has not read the
   * history yet.
   */
  get last(): SwitchoverReport | undefined {
    return this.#last;
  }

  /**
   * Records the time of a scrape of the metrics. `run()` polls the history only while the last scrape is recent (see
   * `HistoryWatchOptions.interest`).
   */
  scraped(): void {
    this.#scrapedAt.set(monotonic());
  }

  async run(signal: AbortSignal): Promise<void> {
    const { interval = superviseRounds.history, interest = IDLE_AFTER } = this.#options;
    let readAt = -Infinity;
    while (!signal.aborted) {
      const wait = readAt + interval - monotonic();
      if (monotonic() - this.#scrapedAt.value > interest) await this.#scrapedAt.changed(undefined, signal);
      else if (wait > 0) await this.#scrapedAt.changed(wait, signal);
      else {
        readAt = monotonic();
        await this.#read(signal);
      }
    }
  }

  async #read(signal: AbortSignal): Promise<void> {
    const { history, timeout, log } = this.#options;
    const read = async (): Promise<void> => {
      const { reports, revision } = await runWithDeadline('reading the history', timeout, signal, (on) =>
        history.since(this.#lastRevision, on),
      );
      if (this.#lastRevision !== undefined && revision >= this.#lastRevision)
        for (const report of reports) this.#count(report);
      this.#last = reports.at(-1) ?? this.#last;
      this.#lastRevision = revision;
    };
    const text = 'could not read the history, so the switchover metrics are stale';
    const warn = (error: string): void => log.warn(events.historyError, { error }, text);
    await this.#problems.attempt('history', read, warn, () => signal.aborted);
  }

  /**
   * A report from another version of pgcm may have an outcome that this version does not know. Unknown outcomes are
   * counted as `unexpected`, so that the metric keeps a fixed set of label values.
   */
  #count({ outcome }: SwitchoverReport): void {
    const known = (switchoverOutcomes as readonly string[]).includes(outcome);
    this.outcomes.add(known ? outcome : 'unexpected');
  }
}

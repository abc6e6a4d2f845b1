import type { Bouncer } from '../../domain/routing/bouncer.js';
import { describeError } from '../../domain/errors.js';
import type { Limit, Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import { runWithDeadline } from '../../util/time/deadline.js';
import type { Service } from '../../util/tasks/service-group.js';
import { periodically } from '../../util/tasks/periodically.js';
import { superviseRounds } from '../../util/tasks/rounds.js';
import { onBeat } from '../../util/time/beat.js';

export interface BouncerWatchOptions {
  readonly bouncers: readonly Bouncer[];
  /** How long to wait for each PgBouncer to answer (the pgbouncer-timeout option). */
  readonly timeout: Limit;
}

export type BouncerReading =
  | { readonly kind: 'unknown' }
  /** `problems` has one error message for each PgBouncer that did not answer. */
  | { readonly kind: 'asked'; readonly problems: readonly string[] };

/** Checks regularly whether the PgBouncers on this host answer. The health check /readyz uses the result. */
export class BouncerWatch implements Service {
  readonly name = 'bouncer-watch';
  readonly #options: BouncerWatchOptions;
  #lastResult: BouncerReading = { kind: 'unknown' };
  #answeredAt: Milliseconds | undefined;

  constructor(options: BouncerWatchOptions) {
    this.#options = options;
  }

  get reading(): BouncerReading {
    return this.#lastResult;
  }

  /** The start time of the last check in which all PgBouncers answered. */
  get answeredAt(): Milliseconds | undefined {
    return this.#answeredAt;
  }

  async run(signal: AbortSignal): Promise<void> {
    const { bouncers } = this.#options;
    await periodically({ interval: onBeat(superviseRounds.bouncers), first: 'at once' }, signal, async () => {
      const at = monotonic();
      const answers = await Promise.all(bouncers.map((bouncer) => this.#ask(bouncer, signal)));
      const problems = answers.filter((problem) => problem !== undefined);
      if (problems.length === 0) this.#answeredAt = at;
      this.#lastResult = { kind: 'asked', problems };
    });
  }

  async #ask(bouncer: Bouncer, signal: AbortSignal): Promise<string | undefined> {
    const { timeout } = this.#options;
    try {
      await runWithDeadline(bouncer.name, timeout, signal, (on) => bouncer.databases(on));
      return undefined;
    } catch (error) {
      return describeError(error);
    }
  }
}

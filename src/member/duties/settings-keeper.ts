import { describeError } from '../../domain/errors.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import type { Duty, Fitness, Server } from '../../domain/server.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import { LogOnce } from '../../util/tasks/log-once.js';
import type { View } from '../decide/decide.js';
import type { SharedState } from '../shared.js';

const INTERVAL: Milliseconds = 2_000;

export interface SettingsKeeperOptions {
  readonly shared: Pick<SharedState, 'trusted' | 'upstream'>;
  readonly server: Pick<Server, 'keepSettings' | 'fitness'>;
  /** Called when `fitness` changes. */
  readonly onChange: () => void;
  readonly log: Log;
}

/**
 * Regularly puts pgcm's settings back, and finds out whether this member could take over. The work runs in the
 * background, so that it does not delay the detection of a lost primary.
 */
export class SettingsKeeper {
  readonly #options: SettingsKeeperOptions;
  readonly #problems = new LogOnce();
  #work: { readonly done: Promise<void>; readonly abort: AbortController } | undefined;
  #dueAt: Milliseconds = 0;
  #fitness: Fitness = {};

  constructor(options: SettingsKeeperOptions) {
    this.#options = options;
  }

  /** The result of the last check. */
  get fitness(): Fitness {
    return this.#fitness;
  }

  /** Starts a check if one is due. */
  keep(view: View): void {
    if (view.local !== 'standby' && view.local !== 'primary') this.#fitness = {};
    else if (monotonic() >= this.#dueAt && this.#work === undefined) {
      this.#dueAt = monotonic() + INTERVAL;
      const abort = new AbortController();
      this.#work = { abort, done: this.#check(this.#dutyIn(view), abort.signal) };
    }
  }

  /** Cancels a running check, and forgets the last result. Call this before any other operation on PostgreSQL. */
  async end(): Promise<void> {
    this.#work?.abort.abort();
    await this.#work?.done;
    this.#fitness = {};
  }

  /** Undefined if pgcm must change nothing. */
  #dutyIn({ maintenance, record, local, isConfirmed, primary }: View): Duty | undefined {
    const { shared } = this.#options;
    if (maintenance || record === 'missing' || record === 'untrusted') return undefined;
    if (local === 'primary')
      return isConfirmed ? { role: 'primary', hearsEtcd: record === 'good' } : undefined;
    const isKnown = record === 'good' && primary === 'works';
    return { role: 'standby', from: isKnown ? shared.upstream(shared.trusted?.primary ?? '') : undefined };
  }

  async #check(duty: Duty | undefined, signal: AbortSignal): Promise<void> {
    const { server, onChange } = this.#options;
    const problem = duty && (await this.#attempt('keep', () => server.keepSettings(duty, signal), signal));
    await this.#attempt(
      'fitness',
      async () => {
        const found = await server.fitness(signal);
        const fitness = problem === undefined ? found : { ...found, advice: problem };
        if (JSON.stringify(fitness) === JSON.stringify(this.#fitness)) return;
        this.#fitness = fitness;
        onChange();
      },
      signal,
    );
    this.#work = undefined;
  }

  /** @returns the error, if `work` has failed */
  async #attempt(name: string, work: () => Promise<void>, signal: AbortSignal): Promise<string | undefined> {
    try {
      await work();
      this.#problems.settle(name);
      return undefined;
    } catch (thrown) {
      const error = describeError(thrown);
      if (!signal.aborted && this.#problems.isNew(name, error)) {
        this.#options.log.warn(events.nativeError, { error }, "pgcm could not check PostgreSQL's settings");
      }
      return error;
    }
  }
}

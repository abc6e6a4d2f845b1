import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import type { Duty, Fitness, Server } from '../../domain/server.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import { LogOnce } from '../../util/tasks/log-once.js';
import { BackgroundJob } from '../../util/tasks/background-job.js';
import type { View } from '../decide/decide.js';
import type { SharedState } from '../shared.js';
import { superviseRounds } from '../../util/tasks/rounds.js';
import { nextBeat } from '../../util/time/beat.js';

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
  readonly #job = new BackgroundJob();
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
    else if (monotonic() >= this.#dueAt && !this.#job.isRunning) {
      this.#dueAt = nextBeat(superviseRounds.settings);
      this.#job.start((signal) => this.#check(this.#dutyIn(view), signal));
    }
  }

  /** Cancels a running check, and forgets the last result. Call this before any other operation on PostgreSQL. */
  async end(): Promise<void> {
    await this.#job.end();
    this.#fitness = {};
  }

  /** Undefined if pgcm must change nothing. */
  #dutyIn({ maintenance, record, local, isConfirmed, primary, keepsCommits }: View): Duty | undefined {
    const { shared } = this.#options;
    if (maintenance || record === 'missing' || record === 'untrusted') return undefined;
    if (local === 'primary')
      return isConfirmed ? { role: 'primary', hearsEtcd: record === 'good' } : undefined;
    const isKnown = record === 'good' && primary === 'works' && keepsCommits !== true;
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
  }

  /** @returns the error, if `work` has failed */
  #attempt(name: string, work: () => Promise<void>, signal: AbortSignal): Promise<string | undefined> {
    const report = (error: string): void =>
      this.#options.log.warn(events.nativeError, { error }, "pgcm could not check PostgreSQL's settings");
    return this.#problems.attempt(name, work, report, () => signal.aborted);
  }
}

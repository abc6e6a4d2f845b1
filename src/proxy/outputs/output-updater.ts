import { describeError, PgcmError } from '../../domain/errors.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import type { Output } from '../../domain/routing/output.js';
import type { Route } from '../../domain/routing/route.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import { withLinkedSignal } from '../../util/time/deadline.js';
import { formatDuration } from '../../domain/spans.js';
import { Latest } from '../../util/tasks/latest.js';
import { LogOnce } from '../../util/tasks/log-once.js';
import { backoffDelay, type Backoff } from '../../util/time/retry.js';
import type { Service } from '../../util/tasks/service-group.js';
import type { RouteState } from '../routing/route-applier.js';
import { logStaleTemplate, type RouteViews } from '../routing/route-views.js';
import { proxyRounds } from '../../util/tasks/rounds.js';

export interface OutputUpdaterOptions {
  readonly output: Output;
  readonly states: Latest<RouteState>;
  readonly views: Pick<RouteViews, 'of'>;
  readonly log: Log;
  /**
   * The delay after a failure: by default 1 s, doubling up to 1 min. Retries are this far apart because each one runs
   * external commands (the configured `check` and `reload`).
   */
  readonly backoff?: Backoff;
  /**
   * How often to check that the generated file is up to date (default: every 3 s). The file can become outdated when
   * the standbys change.
   */
  readonly lookInterval?: Milliseconds;
}

export interface OutputState {
  readonly name: string;
  readonly revision: bigint | undefined;
  /** Why the last update failed, or an empty string if it succeeded. */
  readonly error: string;
}

const BACKOFF: Backoff = { min: 1_000, max: 60_000 };

/**
 * When the primary changes, the updater waits up to this long for PgBouncer to be updated first. PgBouncer's clients
 * are waiting, and reloading other programs at the same time could delay them further.
 */
const PGBOUNCER_HEAD_START: Milliseconds = 300;

/**
 * Writes each new route (address of the primary) to one output: the config file of a program such as HAProxy. An error
 * in a PgBouncer or in another output does not block this update.
 */
export class OutputUpdater implements Service {
  readonly name: string;
  readonly state: Latest<OutputState>;
  readonly #options: OutputUpdaterOptions;
  readonly #log: Log;
  readonly #problems = new LogOnce();

  constructor(options: OutputUpdaterOptions) {
    const { name } = options.output;
    this.#options = options;
    this.name = `output ${name}`;
    this.state = new Latest<OutputState>({ name, revision: undefined, error: '' });
    this.#log = options.log.with({ output: name });
  }

  async run(signal: AbortSignal): Promise<void> {
    const { states, lookInterval = proxyRounds.outputs, backoff = BACKOFF } = this.#options;
    let attempt = 0;
    while (!signal.aborted) {
      const route = routeOf(states.value);
      if (route === undefined) {
        await states.changed(undefined, signal);
        continue;
      }
      if (isFirstAttempt(states.value)) await states.changed(PGBOUNCER_HEAD_START, signal);
      if (routeOf(states.value) !== route) continue;
      const delay = backoffDelay(attempt, backoff);
      const succeeded = await this.#untilNewRoute(route, signal, (on) => this.#apply(route, delay, on));
      attempt = succeeded ? 0 : attempt + 1;
      if (await this.#waitForNewRoute(route, succeeded ? lookInterval : delay, signal)) attempt = 0;
    }
  }

  /** @returns whether the output is up to date */
  async #apply(route: Route, retryIn: Milliseconds, signal: AbortSignal): Promise<boolean> {
    const { output, views } = this.#options;
    const { name } = output;
    const view = views.of(route.address);
    const { revision } = route;
    try {
      if (!output.isCurrent(view)) {
        const { outcome, reloaded, staleTemplate } = await output.apply(view, signal);
        logStaleTemplate(staleTemplate, this.#problems, this.#log);
        if (outcome === 'written' || reloaded)
          this.#log.info(events.outputApplied, { host: route.address, revision, outcome, reloaded });
      }
      if (this.#problems.settle('output')) this.#log.info(events.outputRecovered, { revision });
      const { value: before } = this.state;
      if (before.revision !== revision || before.error !== '') this.state.set({ name, revision, error: '' });
      return true;
    } catch (thrown) {
      if (signal.aborted) return false;
      const error = describeError(thrown);
      if (this.#problems.isNew('output', error))
        this.#log.error(events.outputError, { error, retry_in: formatDuration(retryIn) });
      if (this.state.value.error !== error) this.state.set({ ...this.state.value, error });
      return false;
    }
  }

  /** Runs `work`, and aborts it when the route changes, so that a hung reload command cannot delay the new route. */
  async #untilNewRoute(
    route: Route,
    signal: AbortSignal,
    work: (signal: AbortSignal) => Promise<boolean>,
  ): Promise<boolean> {
    const { states } = this.#options;
    const newer = new AbortController();
    const done = new AbortController();
    const watch = async (): Promise<void> => {
      while ((await states.changed(undefined, done.signal)) === 'changed') {
        if (routeOf(states.value) !== route) newer.abort(new PgcmError('aborted', 'there is a newer route'));
      }
    };
    const watching = watch();
    try {
      return await withLinkedSignal(signal, newer.signal, work);
    } finally {
      done.abort();
      await watching;
    }
  }

  async #waitForNewRoute(route: Route, ms: Milliseconds, signal: AbortSignal): Promise<boolean> {
    const { states } = this.#options;
    const deadline = monotonic() + ms;
    while (routeOf(states.value) === route) {
      const left = deadline - monotonic();
      if (left <= 0 || (await states.changed(left, signal)) === 'aborted') return false;
    }
    return true;
  }
}

function routeOf(state: RouteState): Route | undefined {
  return state.kind === 'waiting' ? undefined : state.route;
}

function isFirstAttempt(state: RouteState): boolean {
  return state.kind === 'applying' && state.attempt === 0;
}

import { isDeepStrictEqual } from 'node:util';
import { tallyOf, type LaneName, type RelayLane, type RelayState } from '../../domain/relay/lanes.js';
import type { Milliseconds } from '../../domain/time.js';
import type { Chore } from '../../util/tasks/chores.js';
import { Latest } from '../../util/tasks/latest.js';
import { proxyRounds } from '../../util/tasks/rounds.js';
import { monotonic } from '../../util/time/clock.js';
import { withTimeout } from '../../util/time/deadline.js';
import { SATURATED } from '../pools/load-watch.js';

interface RelayCheck {
  readonly isOld: boolean;
  readonly processorTime: Milliseconds;
  readonly awaitRestart: readonly string[];
}

/** The relay of this host. */
export interface RelayParts {
  readonly lanes: Partial<Record<LaneName, RelayLane & { readonly mostSessions: number }>>;
  /** Why a PgBouncer cannot use the relay, or ''. Undefined if this host was set up without one. */
  readonly error: () => string | undefined;
  /** Passes on changed files. Undefined if the relay is down. */
  readonly check: (signal: AbortSignal) => Promise<RelayCheck | undefined>;
}

export interface RelayWatchOptions extends RelayParts {
  /** Whether a switchover is under way. */
  readonly isMoving: () => boolean;
  /** Whether an endpoint has had clients at the last look. */
  readonly hasClients: (endpoint: LaneName) => boolean;
}

/** A switchover goes on after this time, and the rest of the sessions log in during its pause. */
const PREPARATION: Milliseconds = 8_000;
const MOVE: Milliseconds = 30_000;

/** Publishes how the relay is, and prepares its sessions for a switchover. */
export class RelayWatch implements Chore {
  readonly name = 'the relay';
  readonly state = new Latest<RelayState | undefined>({ error: '' });
  /** The backends of the pooled endpoint's sessions. */
  readonly carried = new Latest<readonly number[]>([]);
  readonly #options: RelayWatchOptions;
  /** Those that lead to the primary. */
  readonly #writing: readonly RelayLane[];
  #last: { readonly at: Milliseconds; readonly found: RelayCheck | undefined } | undefined;
  #isSaturated = false;

  constructor(options: RelayWatchOptions) {
    this.#options = options;
    this.#writing = [options.lanes.pooled, options.lanes.session].filter((lane) => lane !== undefined);
  }

  async look(signal: AbortSignal): Promise<void> {
    const full = await this.#countSessions(signal);
    if (monotonic() - (this.#last?.at ?? -Infinity) >= proxyRounds.relay) await this.#check(signal);
    const [error, move] = [this.#options.error(), this.state.value?.move];
    const { isOld, awaitRestart = [] } = this.#last?.found ?? {};
    const state = {
      error: error ?? '',
      ...(isOld === true && { isOld }),
      ...(this.#isSaturated && { isSaturated: true }),
      ...(full.length > 0 && { full }),
      ...(awaitRestart.length > 0 && { awaitRestart }),
      ...(move && { move }),
    };
    const next = error === undefined ? undefined : state;
    if (!isDeepStrictEqual(next, this.state.value)) this.state.set(next);
  }

  /** Reads the sessions, and logs in to the target, while clients still work. Never throws. */
  async prepare(target: string, signal: AbortSignal): Promise<void> {
    await this.#onLanes((lane) => lane.survey(target, withTimeout(signal, PREPARATION)));
  }

  /** Publishes what the pause of this switchover has done to the sessions. Call it after the resume. Never throws. */
  async count(request: string): Promise<void> {
    const signal = AbortSignal.timeout(MOVE);
    const reports = await Promise.all(
      this.#writing.map(async (lane) => {
        // The session endpoint resumes a moment later.
        await lane.untilResumed(signal);
        await lane.settle(0, signal);
        await lane.dropNext(signal);
        return lane.report(signal);
      }),
    ).catch(() => undefined);
    if (reports === undefined || this.state.value === undefined) return;
    const carried = reports.reduce((sum, one) => sum + one.carried, 0);
    const closed = reports.flatMap((one) => one.closed);
    this.state.set({ ...this.state.value, move: { request, ...tallyOf(carried, closed) } });
  }

  async #countSessions(signal: AbortSignal): Promise<NonNullable<RelayState['full']>> {
    const { lanes, hasClients } = this.#options;
    const full = [];
    for (const endpoint of ['pooled', 'session', 'read-only'] as const) {
      const lane = hasClients(endpoint) ? lanes[endpoint] : undefined;
      const report = await lane?.report(signal).catch(() => undefined);
      if (lane !== undefined && report?.isFull === true) full.push({ endpoint, limit: lane.mostSessions });
      const pids = report?.sessions.flatMap(({ pid }) => pid ?? []) ?? [];
      if (endpoint === 'pooled' && !isDeepStrictEqual(pids, this.carried.value)) this.carried.set(pids);
    }
    return full;
  }

  async #check(signal: AbortSignal): Promise<void> {
    const found = await this.#options.check(signal).catch(() => undefined);
    const [before, at] = [this.#last, monotonic()];
    this.#last = { at, found };
    const used = found && before?.found ? found.processorTime - before.found.processorTime : 0;
    this.#isSaturated = before !== undefined && used / (at - before.at) >= SATURATED;
    if (!this.#options.isMoving()) await this.#onLanes((lane) => lane.dropNext(signal));
  }

  #onLanes(work: (lane: RelayLane) => Promise<void>): Promise<unknown> {
    return Promise.allSettled(this.#writing.map(work));
  }
}

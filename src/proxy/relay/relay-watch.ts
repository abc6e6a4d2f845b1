import { isDeepStrictEqual } from 'node:util';
import { tallyOf, type RelayLane, type RelayState } from '../../domain/routing/relay.js';
import type { Milliseconds } from '../../domain/time.js';
import type { Chore } from '../../util/tasks/chores.js';
import { Latest } from '../../util/tasks/latest.js';
import { proxyRounds } from '../../util/tasks/rounds.js';
import { monotonic } from '../../util/time/clock.js';
import { withTimeout } from '../../util/time/deadline.js';
import { SATURATED } from '../pools/load-watch.js';

/** The relay of this host. */
export interface RelayParts {
  /** Those that lead to the primary. */
  readonly writing: readonly RelayLane[];
  /** Why a PgBouncer cannot use the relay, or ''. Undefined if this host was set up without one. */
  readonly error: () => string | undefined;
  /** Passes on changed files. Undefined if the relay is down. */
  readonly check: (
    signal: AbortSignal,
  ) => Promise<{ readonly isOld: boolean; readonly processorTime: Milliseconds } | undefined>;
}

/** A switchover goes on after this time, and the rest of the sessions log in during its pause. */
const PREPARATION: Milliseconds = 8_000;
const MOVE: Milliseconds = 30_000;

/** Publishes how the relay is, and prepares its sessions for a switchover. */
export class RelayWatch implements Chore {
  readonly name = 'the relay';
  readonly every: Milliseconds = proxyRounds.relay;
  readonly state = new Latest<RelayState | undefined>({ error: '' });
  readonly #parts: RelayParts;
  readonly #isMoving: () => boolean;
  #clock: { readonly at: Milliseconds; readonly used: Milliseconds } | undefined;

  /** @param isMoving whether a switchover is under way */
  constructor(parts: RelayParts, isMoving: () => boolean) {
    this.#parts = parts;
    this.#isMoving = isMoving;
  }

  async look(signal: AbortSignal): Promise<void> {
    const found = await this.#parts.check(signal).catch(() => undefined);
    if (!this.#isMoving()) await this.#onLanes((lane) => lane.dropNext(signal));
    const [before, at] = [this.#clock, monotonic()];
    this.#clock = found && { at, used: found.processorTime };
    const share = found && before ? (found.processorTime - before.used) / (at - before.at) : 0;
    const error = this.#parts.error();
    const move = this.state.value?.move;
    const state = {
      error: error ?? '',
      ...(found?.isOld === true && { isOld: true }),
      ...(share >= SATURATED && { isSaturated: true }),
      ...(move && { move }),
    };
    const next = error === undefined ? undefined : state;
    if (!isDeepStrictEqual(next, this.state.value)) this.state.set(next);
  }

  /** Reads the sessions, and logs in to the target, while clients still work. Never throws. */
  prepare(target: string, signal: AbortSignal): Promise<void> {
    return this.#onLanes((lane) => lane.survey(target, withTimeout(signal, PREPARATION)));
  }

  /** Publishes what the pause of this switchover has done to the sessions. Call it after the resume. Never throws. */
  async count(request: string): Promise<void> {
    const signal = AbortSignal.timeout(MOVE);
    const reports = await Promise.all(
      this.#parts.writing.map(async (lane) => {
        // The session endpoint resumes a moment later.
        await lane.untilResumed(signal);
        await lane.settle(0, signal);
        await lane.dropNext(signal);
        return lane.report(signal);
      }),
    ).catch(() => undefined);
    if (reports === undefined || this.state.value === undefined) return;
    const carried = reports.reduce((sum, one) => sum + one.carried, 0);
    const tally = tallyOf(
      carried,
      reports.flatMap(({ closed }) => closed),
    );
    this.state.set({ ...this.state.value, move: { request, ...tally } });
  }

  async #onLanes(work: (lane: RelayLane) => Promise<void>): Promise<void> {
    await Promise.allSettled(this.#parts.writing.map(work));
  }
}

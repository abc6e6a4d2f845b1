import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../time/clock.js';
import { formatDuration } from '../../domain/spans.js';

/**
 * Extra time before a loop counts as stuck, in case the machine is very busy. Callers of `Vitals.watch` set `limit` to
 * STUCK_AFTER plus the longest time that one iteration of their loop should take.
 */
export const STUCK_AFTER: Milliseconds = 30_000;

interface Loop {
  readonly name: string;
  readonly limit: Milliseconds;
  turnedAt: Milliseconds;
}

/**
 * Checks that the loops of a daemon still work. Each loop reports every iteration, even a failed one. A loop counts as
 * stuck if its last report is older than its `limit`. Then /healthz answers 503. The daemon also stops pinging the
 * systemd watchdog, so systemd restarts it.
 */
export class Vitals {
  readonly #loops: Loop[] = [];

  /**
   * @param limit must be longer than the slowest possible iteration
   * @returns a function that the loop calls in each iteration
   */
  watch(name: string, limit: Milliseconds): () => void {
    const loop: Loop = { name, limit, turnedAt: monotonic() };
    this.#loops.push(loop);
    return () => (loop.turnedAt = monotonic());
  }

  /** Says which loop is stuck, and for how long. Undefined if all loops work. */
  get stuck(): string | undefined {
    const late = this.#loops.find((loop) => monotonic() - loop.turnedAt > loop.limit);
    return late && `the loop "${late.name}" is stuck: it has not run for ${formatDuration(silenceOf(late))}`;
  }

  /** The time since the last iteration of each loop. */
  get silences(): readonly (readonly [name: string, ms: Milliseconds])[] {
    return this.#loops.map((loop) => [loop.name, silenceOf(loop)]);
  }
}

function silenceOf({ turnedAt }: Loop): Milliseconds {
  return Math.round(monotonic() - turnedAt);
}

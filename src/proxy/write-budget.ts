import type { Milliseconds } from '../domain/time.js';

/** Allows a few writes at once, and after that one in each `interval`. This is a token bucket. */
export class WriteBudget {
  readonly #burst: number;
  readonly #interval: Milliseconds;
  /** The time at which the bucket is full again. */
  #fullAt: Milliseconds = Number.NEGATIVE_INFINITY;

  constructor(burst: number, interval: Milliseconds) {
    this.#burst = burst;
    this.#interval = interval;
  }

  /** @returns whether a write is allowed now. If so, it is counted. */
  take(now: Milliseconds): boolean {
    const fullAt = Math.max(this.#fullAt, now) + this.#interval;
    if (fullAt - now > this.#burst * this.#interval) return false;
    this.#fullAt = fullAt;
    return true;
  }
}

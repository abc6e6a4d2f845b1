import type { Bouncer, BouncerPool } from '../../domain/bouncer.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/clock.js';

interface Sample {
  readonly clientsWaiting: number;
  readonly longestWait: Milliseconds;
  readonly at: Milliseconds;
}

/** Measures how many clients wait while PgBouncer is paused, and for how long. */
export class ClientWaits {
  readonly #samples = new Map<Bouncer, Sample>();
  #longest: Milliseconds = 0;

  begin(): void {
    this.#samples.clear();
    this.#longest = 0;
  }

  record(bouncer: Bouncer, pools: readonly BouncerPool[]): void {
    const clientsWaiting = pools.reduce((sum, pool) => sum + pool.clientsWaiting, 0);
    const longestWait = Math.max(0, ...pools.map((pool) => pool.longestWait));
    this.#samples.set(bouncer, { clientsWaiting, longestWait, at: monotonic() });
    this.#longest = Math.max(this.#longest, longestWait);
  }

  /**
   * Call this when the pause ends. It assumes that clients who were waiting at the last `record` call have kept waiting
   * until now, and updates the longest wait.
   */
  end(): void {
    for (const { clientsWaiting, longestWait, at } of this.#samples.values()) {
      if (clientsWaiting > 0) this.#longest = Math.max(this.#longest, longestWait + monotonic() - at);
    }
    this.#samples.clear();
  }

  get clientsWaiting(): number {
    return [...this.#samples.values()].reduce((sum, sample) => sum + sample.clientsWaiting, 0);
  }

  /** The longest wait of a client in the current or most recent pause. */
  get longest(): Milliseconds {
    return Math.round(this.#longest);
  }
}

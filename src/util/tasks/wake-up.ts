import { Latest } from './latest.js';

/** Wakes one waiting task. If the task is busy when the wake-up comes, its next wait ends immediately. */
export class WakeUp {
  readonly #calls = new Latest(0);
  #seen = 0;

  now(): void {
    this.#calls.set(this.#calls.value + 1);
  }

  /** Forgets earlier wake-ups. A task calls this when it begins the work for which it was woken. */
  clear(): void {
    this.#seen = this.#calls.value;
  }

  /** Waits for a wake-up, for `ms` at most. If a wake-up came since the last wait, returns immediately. */
  async wait(ms: number | undefined, signal: AbortSignal): Promise<'changed' | 'timed-out' | 'aborted'> {
    const missed = this.#calls.value !== this.#seen && !signal.aborted;
    const how = missed ? 'changed' : await this.#calls.changed(ms, signal);
    this.clear();
    return how;
  }

  /**
   * Calls `wake` once: right away if a wake-up is pending, otherwise at the next wake-up. Returns a function that
   * unsubscribes. `anyChanged` in latest.ts uses `onNext` to wait for several sources at once.
   */
  onNext(wake: () => void): () => void {
    const wakeAndClear = (): void => {
      this.clear();
      wake();
    };
    if (this.#calls.value === this.#seen) return this.#calls.onNext(wakeAndClear);
    const missed = setImmediate(wakeAndClear);
    return () => clearImmediate(missed);
  }
}

import type { Limit } from '../../domain/time.js';
import { abortError, runWithDeadline } from '../../util/time/deadline.js';
import { Latest } from '../../util/tasks/latest.js';

/**
 * Watches a value in etcd. Opening a watch takes two round trips to etcd. To keep this time out of the pause, a
 * switchover opens its watches before it pauses clients.
 */
export class Watched<T> {
  readonly #what: string;
  readonly #latest = new Latest<{ readonly value: T } | undefined>(undefined);
  readonly #stop = new AbortController();
  readonly #following: Promise<void>;

  constructor(what: string, follow: (onValue: (value: T) => void, signal: AbortSignal) => Promise<void>) {
    this.#what = what;
    this.#following = follow((value) => this.#latest.set({ value }), this.#stop.signal);
    // Avoid an unhandled rejection, which would crash the process. If the watch fails, close() throws the error.
    this.#following.catch(() => undefined);
  }

  /**
   * Returns the newest value. If none has arrived yet, waits for the first one.
   * @throws PgcmError `timed-out` if there was no value in time
   */
  async first(timeout: Limit, signal: AbortSignal): Promise<T> {
    return await runWithDeadline(`reading ${this.#what}`, timeout, signal, (on) =>
      this.until((value) => ({ value }), on).then(({ value }) => value),
    );
  }

  /**
   * Calls `test` with the newest value, now and after each change. Returns the first result that is not undefined.
   * @throws PgcmError if `signal` is aborted. Errors from `test` are rethrown.
   */
  async until<R>(test: (value: T) => R | undefined, signal: AbortSignal): Promise<R> {
    for (;;) {
      const now = this.#latest.value;
      const found = now === undefined ? undefined : test(now.value);
      if (found !== undefined) return found;
      if ((await this.#latest.changed(undefined, signal)) === 'aborted') {
        throw abortError(signal, `waiting for ${this.#what}`);
      }
    }
  }

  get newest(): T | undefined {
    return this.#latest.value?.value;
  }

  async close(): Promise<void> {
    this.#stop.abort();
    await this.#following;
  }
}

import { startTimer } from '../time/clock.js';

/** A value that changes. Readers can wait for the next change. A slow reader sees only the newest value. */
export class Latest<T> {
  #value: T;
  #waiting: (() => void)[] = [];

  constructor(initial: T) {
    this.#value = initial;
  }

  get value(): T {
    return this.#value;
  }

  set(value: T): void {
    this.#value = value;
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const wake of waiting) wake();
  }

  /**
   * Waits up to `ms` milliseconds for the next `set()`. Earlier changes are not reported. To avoid missing a change,
   * check `value` first, then call `changed()` with no `await` in between.
   */
  changed(ms: number | undefined, signal: AbortSignal): Promise<'changed' | 'timed-out' | 'aborted'> {
    return anyChanged([this], signal, ms);
  }

  /** Calls `wake` once, at the next `set`. @returns a function that unsubscribes */
  onNext(wake: () => void): () => void {
    this.#waiting.push(wake);
    return () => (this.#waiting = this.#waiting.filter((other) => other !== wake));
  }
}

export type Changing = Pick<Latest<unknown>, 'onNext'>;

/** Waits up to `ms` milliseconds for any of these values to change. See Latest.changed. */
export function anyChanged(
  latests: readonly Changing[],
  signal: AbortSignal,
  ms?: number,
): Promise<'changed' | 'timed-out' | 'aborted'> {
  // The function `done` below removes all listeners. Otherwise they would pile up in a long-running daemon.
  if (signal.aborted) return Promise.resolve('aborted');
  return new Promise((resolve) => {
    const done = (how: 'changed' | 'timed-out' | 'aborted'): void => {
      cancel?.();
      signal.removeEventListener('abort', onAbort);
      for (const takeBack of listening) takeBack();
      resolve(how);
    };
    const onAbort = (): void => done('aborted');
    const cancel = ms === undefined ? undefined : startTimer(ms, () => done('timed-out'));
    signal.addEventListener('abort', onAbort, { once: true });
    const listening = latests.map((latest) => latest.onNext(() => done('changed')));
  });
}

import type { Milliseconds } from '../../domain/time.js';
import { sleep } from './deadline.js';

export interface Backoff {
  /** The delay before the first retry. */
  readonly min: Milliseconds;
  readonly max: Milliseconds;
}

/** The delay before retry number `attempt` (0 is the first). Each delay is twice the previous one, up to `max`. */
export function backoffDelay(attempt: number, { min, max }: Backoff): Milliseconds {
  return Math.min(max, min * 2 ** Math.min(attempt, 30));
}

/**
 * Retries `work` until it succeeds.
 * @param shouldRetry called after each error, with the delay until the next attempt
 * @throws the last error, if `shouldRetry` declines or the signal is aborted
 */
export async function retry<T>(
  work: (signal: AbortSignal) => Promise<T>,
  backoff: Backoff,
  signal: AbortSignal,
  shouldRetry: (error: unknown, retryIn: Milliseconds, attempt: number) => boolean,
): Promise<T> {
  for (let attempt = 0; ; attempt += 1) {
    try {
      return await work(signal);
    } catch (error) {
      const delay = backoffDelay(attempt, backoff);
      if (signal.aborted || !shouldRetry(error, delay, attempt)) throw error;
      if ((await sleep(delay, signal)) === 'aborted') throw error;
    }
  }
}

/** `retry()` for a daemon, which retries after any error. @returns undefined if the signal was aborted */
export async function retryForever<T>(
  work: (signal: AbortSignal) => Promise<T>,
  backoff: Backoff,
  signal: AbortSignal,
  onError: (error: unknown, retryIn: Milliseconds, attempt: number) => void,
): Promise<{ readonly value: T } | undefined> {
  if (signal.aborted) return undefined;
  const always: Parameters<typeof retry>[3] = (...failure) => {
    onError(...failure);
    return true;
  };
  return retry(work, backoff, signal, always).then(
    (value) => ({ value }),
    (error: unknown) => {
      if (signal.aborted) return undefined;
      throw error;
    },
  );
}

import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from './clock.js';
import { abortError, sleep } from './deadline.js';

/** A long wait checks less often: after a hundredth of the time so far, up to this interval. */
const RELAXED: Milliseconds = 100;

export interface Polling {
  /** Names the wait in the error that an abort causes. */
  readonly what: string;
  readonly every: Milliseconds;
  /** Without a limit, only the signal ends the wait. */
  readonly limit?: Milliseconds;
}

/**
 * Checks at once, and then at intervals, until the check holds. The limit does not interrupt a check.
 * @returns false if the check has still failed after the limit
 * @throws PgcmError if the signal is aborted. Errors from `check` are rethrown.
 */
export async function until(
  check: () => boolean | Promise<boolean>,
  { what, every, limit = Infinity }: Polling,
  signal: AbortSignal,
): Promise<boolean> {
  const began = monotonic();
  while (!(await check())) {
    const waited = monotonic() - began;
    if (waited >= limit) return false;
    const pause = Math.max(every, Math.min(RELAXED, waited / 100, limit - waited));
    if ((await sleep(pause, signal)) === 'aborted') throw abortError(signal, what);
  }
  return true;
}

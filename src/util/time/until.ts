import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from './clock.js';
import { abortError, sleep } from './deadline.js';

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
  const end = monotonic() + limit;
  while (!(await check())) {
    if (monotonic() >= end) return false;
    if ((await sleep(every, signal)) === 'aborted') throw abortError(signal, what);
  }
  return true;
}

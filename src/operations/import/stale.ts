import { PgcmError } from '../../domain/errors.js';
import { withLinkedSignal } from '../../util/time/deadline.js';

/** Something has changed since its comparison. The two sides may still be equal, but a pause has no time to find out. */
export class StaleComparison extends PgcmError {
  readonly change: string;

  constructor(change: string) {
    super('refused', `${change}. Stop the job or migration that keeps doing this, and repeat the command`);
    this.change = change;
  }
}

/**
 * Like Promise.all, but an error aborts the other work. A stale comparison also waits for its end, so that none of it
 * runs into the next attempt.
 */
export function allOrStale<T, R>(
  items: readonly T[],
  signal: AbortSignal,
  work: (item: T, signal: AbortSignal) => Promise<R>,
): Promise<readonly R[] | StaleComparison> {
  const failed = new AbortController();
  return withLinkedSignal(signal, failed.signal, async (on) => {
    const running = items.map((item) => work(item, on));
    try {
      return await Promise.all(running);
    } catch (error) {
      failed.abort(error);
      if (!(error instanceof StaleComparison)) throw error;
      await Promise.allSettled(running);
      return error;
    }
  });
}

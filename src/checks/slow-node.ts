import type { NodeApi } from '../domain/cluster/node-api.js';
import { hasCode } from '../domain/errors.js';
import type { Limit, Milliseconds } from '../domain/time.js';
import { monotonic } from '../util/time/clock.js';
import { DeadlinePassed, runWatched, runWithDeadline, sleep, type Watchdog } from '../util/time/deadline.js';
import { adapts, extendedBy, spanOf, withSpan } from '../util/time/limits.js';

/** How much longer a node may take while its host is up. A view that refreshes itself must not stand still for long. */
export const PATIENCE = { command: 14_000, view: 4_000 } satisfies Record<string, Milliseconds>;

/** A limit that the administrator has set is never extended. */
export function patienceOf(timeout: Limit, asker: keyof typeof PATIENCE): Milliseconds {
  return adapts(timeout) ? PATIENCE[asker] : 0;
}

export interface NodeQuestion<T> {
  readonly timeout: Limit;
  readonly patience: Milliseconds;
  readonly ask: (limit: Limit, signal: AbortSignal) => Promise<T>;
  /** Whether the node has given up on a part of this answer. It is then asked once more. */
  readonly isPartial?: (answer: T) => boolean;
}

/** Waits for `timeout`. While the node's host accepts connections, waits up to `patience` longer. */
export async function askWhileUp<T>(
  { endpoint, isUp }: Pick<NodeApi, 'endpoint' | 'isUp'>,
  { timeout, patience, ask, isPartial }: NodeQuestion<T>,
  signal: AbortSignal,
): Promise<T> {
  const once = (limit: Limit, on: AbortSignal): Promise<T> =>
    runWithDeadline(endpoint, limit, on, (within) => ask(limit, within));
  const askWithin = async (limit: Limit, on: AbortSignal): Promise<T> => {
    const end = monotonic() + spanOf(limit);
    const first = await once(limit, on);
    const left = end - monotonic();
    if (isPartial?.(first) !== true || left < spanOf(timeout) / 2) return first;
    return once(withSpan(limit, left), on).catch((error: unknown) => {
      if (on.aborted || !hasCode(error, 'timed-out')) throw error;
      return first;
    });
  };
  if (isUp === undefined || patience === 0) return askWithin(timeout, signal);
  // The probe fills the second half of each timeout. So a quick node needs none, and a dead one costs no extra time.
  const half = spanOf(timeout) / 2;
  const watchdog: Watchdog = (giveUp) => {
    const over = new AbortController();
    const probe = async (): Promise<void> => {
      while ((await sleep(half, over.signal)) === 'elapsed') {
        const [up] = await Promise.all([isUp(half, over.signal), sleep(half, over.signal)]);
        if (!up && !over.signal.aborted) giveUp(new DeadlinePassed(endpoint, timeout));
      }
    };
    void probe();
    return () => over.abort();
  };
  return runWatched(endpoint, watchdog, signal, (on) => askWithin(extendedBy(timeout, patience), on));
}

import type { NodeApi } from '../domain/cluster/node-api.js';
import { hasCode } from '../domain/errors.js';
import type { Milliseconds } from '../domain/time.js';
import { monotonic } from '../util/time/clock.js';
import { DeadlinePassed, runWithDeadline, sleep, withEither } from '../util/time/deadline.js';
import { growsWith, isDefaultLimit } from '../util/time/limits.js';

/** How much longer a node may take while its host is up. A view that refreshes itself must not stand still for long. */
export const PATIENCE = { command: 14_000, view: 4_000 } satisfies Record<string, Milliseconds>;

/** A limit that the administrator has set is never extended. */
export function patienceOf(asker: keyof typeof PATIENCE): Milliseconds {
  return isDefaultLimit('health-check-timeout') ? PATIENCE[asker] : 0;
}

export interface NodeQuestion<T> {
  readonly timeout: Milliseconds;
  readonly patience: Milliseconds;
  readonly ask: (limit: Milliseconds, signal: AbortSignal) => Promise<T>;
  /** Whether the node has given up on a part of this answer. It is then asked once more. */
  readonly isPartial?: (answer: T) => boolean;
}

/** Waits for `timeout`. While the node's host accepts connections, waits up to `patience` longer. */
export async function askWhileUp<T>(
  { endpoint, isUp }: Pick<NodeApi, 'endpoint' | 'isUp'>,
  { timeout, patience, ask, isPartial }: NodeQuestion<T>,
  signal: AbortSignal,
): Promise<T> {
  const once = (limit: Milliseconds, on: AbortSignal): Promise<T> =>
    runWithDeadline(endpoint, growsWith(limit, 'health-check-timeout'), on, (within) => ask(limit, within));
  const askWithin = async (limit: Milliseconds, on: AbortSignal): Promise<T> => {
    const end = monotonic() + limit;
    const first = await once(limit, on);
    const left = end - monotonic();
    if (isPartial?.(first) !== true || left < timeout / 2) return first;
    return once(left, on).catch((error: unknown) => {
      if (on.aborted || !hasCode(error, 'timed-out')) throw error;
      return first;
    });
  };
  if (isUp === undefined || patience === 0) return askWithin(timeout, signal);
  const over = new AbortController();
  // The probe fills the second half of each timeout. So a quick node needs none, and a dead one costs no extra time.
  const watch = async (): Promise<void> => {
    while ((await sleep(timeout / 2, over.signal)) === 'elapsed') {
      const [up] = await Promise.all([isUp(timeout / 2, over.signal), sleep(timeout / 2, over.signal)]);
      if (!up) over.abort(new DeadlinePassed(endpoint, growsWith(timeout, 'health-check-timeout')));
    }
  };
  const watching = watch();
  try {
    return await withEither(signal, over.signal, (on) => askWithin(timeout + patience, on));
  } finally {
    over.abort();
    await watching;
  }
}

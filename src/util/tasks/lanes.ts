import { withLinkedSignal } from '../time/deadline.js';

/**
 * Calls `work` for each item. At most `atOnce` calls run at the same time. The first error aborts all other calls. When
 * this function returns, all calls have ended.
 * @throws the first error
 */
export async function inLanes<T>(
  items: readonly T[],
  atOnce: number,
  signal: AbortSignal,
  work: (item: T, signal: AbortSignal) => Promise<void>,
): Promise<void> {
  const failed = new AbortController();
  const queue = [...items];
  const failures: unknown[] = [];
  const lane = async (on: AbortSignal): Promise<void> => {
    try {
      for (let item = queue.shift(); item !== undefined; item = queue.shift()) await work(item, on);
    } catch (error) {
      failures.push(error);
      queue.length = 0;
      failed.abort(error);
    }
  };
  const lanes = Math.min(atOnce, items.length);
  await withLinkedSignal(signal, failed.signal, (on) =>
    Promise.all(Array.from({ length: lanes }, () => lane(on))),
  );
  if (failures.length > 0) throw failures[0];
}

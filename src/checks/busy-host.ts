import type { Milliseconds } from '../domain/time.js';
import { monotonic } from '../util/time/clock.js';
import type { NodeAnswer } from './node-facts.js';

/** A shorter wait for a processor explains no missed deadline. */
const LEAST_WAIT: Milliseconds = 750;

/**
 * Asks once more if an answer is missing, and this process has spent most of the time waiting for a processor. It may
 * then have missed the deadline itself. While it waits for a dead peer, it needs no processor, so that is not delayed.
 * @param cpuWait how long this process has waited so far. Without it, the first answer counts.
 */
export async function askAgainIfStarved<T>(
  ask: () => Promise<NodeAnswer<T>>,
  cpuWait: () => Milliseconds = () => 0,
  isComplete: (value: T) => boolean = () => true,
): Promise<NodeAnswer<T>> {
  const [began, before] = [monotonic(), cpuWait()];
  const first = await ask();
  if (first.kind === 'answer' && isComplete(first.value)) return first;
  if (cpuWait() - before < Math.max(LEAST_WAIT, (monotonic() - began) / 2)) return first;
  const second = await ask();
  return second.kind === 'answer' ? second : first;
}

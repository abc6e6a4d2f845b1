import { setImmediate as nextIteration } from 'node:timers/promises';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from './clock.js';

/** The process counts as busy if one iteration of the event loop takes at least this long. */
const BUSY_THRESHOLD: Milliseconds = 5;

/** Waits up to `ms` milliseconds for this process to become idle. Call this before work that is not urgent. */
export async function untilIdle(ms: Milliseconds): Promise<void> {
  const end = monotonic() + ms;
  for (let last = monotonic(), now = last; now < end; last = now) {
    await nextIteration();
    now = monotonic();
    if (now - last < BUSY_THRESHOLD) return;
  }
}

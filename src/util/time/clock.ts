import type { Milliseconds } from '../../domain/time.js';

/** Milliseconds on the monotonic clock. All waits use it, because the wall clock can jump. */
export function monotonic(): Milliseconds {
  return performance.now();
}

/** Limits a timer to 2^31-1 ms (24 days), because Node.js fires longer timers immediately. */
export function timerSpan(ms: Milliseconds): Milliseconds {
  return Math.min(ms, 2 ** 31 - 1);
}

import type { Milliseconds } from '../../domain/time.js';

/** Milliseconds on the monotonic clock. All waits use it, because the wall clock can jump. */
export function monotonic(): Milliseconds {
  return performance.now();
}

/**
 * Node.js fires a timer of more than 2^31-1 ms (24 days) immediately, and writes a warning into the log for a negative one.
 * Prefer `startTimer`.
 */
export function timerSpan(ms: Milliseconds): Milliseconds {
  return Math.min(Math.max(0, ms), 2 ** 31 - 1);
}

/** Like setTimeout, for any span, even Infinity. @returns a function that cancels the timer */
export function startTimer(ms: Milliseconds, onTime: () => void): () => void {
  let timer: NodeJS.Timeout;
  const wait = (left: Milliseconds): void => {
    const span = timerSpan(left);
    timer = setTimeout(span < left ? () => wait(left - span) : onTime, span);
  };
  wait(ms);
  return () => clearTimeout(timer);
}

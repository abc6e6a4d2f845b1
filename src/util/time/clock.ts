import type { Milliseconds } from '../../domain/time.js';

/** Milliseconds on the monotonic clock. All waits use it, because the wall clock can jump. */
export function monotonic(): Milliseconds {
  return performance.now();
}

/** Limits a timer to 2^31-1 ms (24 days), because Node.js fires longer timers immediately. Prefer `startTimer`. */
export function timerSpan(ms: Milliseconds): Milliseconds {
  return Math.min(ms, 2 ** 31 - 1);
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

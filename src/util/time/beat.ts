import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from './clock.js';

// Waking up costs a process more than most of its checks do. So its rounds begin together, at the full seconds of its
// monotonic clock. They stay separate tasks, and one that hangs delays no other.

const BEAT: Milliseconds = 1_000;

/** A timer can fire this much too early. */
const EARLY: Milliseconds = 2;

/** When a round that runs now is due again: after `interval` at the latest. */
export function nextBeat(interval: Milliseconds): Milliseconds {
  const [now, beat] = [monotonic(), Math.min(interval, BEAT)];
  // A round that is slow or late still gets a pause, and returns to the beat in two steps.
  return interval > 0 ? now + interval - Math.min(now % beat, beat / 2) : now;
}

/** The pause until `nextBeat`. */
export function untilBeat(interval: Milliseconds): Milliseconds {
  return Math.min(interval, Math.ceil(nextBeat(interval) - monotonic()) + EARLY);
}

/** An interval for `periodically`. */
export const onBeat = (interval: Milliseconds) => (): Milliseconds => untilBeat(interval);

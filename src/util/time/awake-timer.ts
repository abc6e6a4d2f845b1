import type { Milliseconds } from '../../domain/time.js';
import { timerSpan } from './clock.js';

export interface AwakeTimerOptions {
  /** The most time that one pause can use up. Default: a quarter of the span. */
  readonly step?: Milliseconds;
  /** A clock that leaves out further time. A step then counts only as far as this clock has advanced. */
  readonly clock?: () => Milliseconds;
  /** Called after each step except the last. */
  readonly onStep?: () => void;
}

export interface AwakeTimer {
  readonly cancel: () => void;
  /** Counts the whole span again, from the start of the current step. */
  readonly restart: () => void;
}

/**
 * A timer that discounts the time in which this process or its host is paused. After a pause, a normal timer would fire
 * at once, and blame the other side for a delay of our own. This timer waits in steps instead. However long a pause is,
 * it uses up only one of them.
 */
export function startAwakeTimer(
  span: Milliseconds,
  onEnd: () => void,
  { step = span / 4, clock, onStep }: AwakeTimerOptions = {},
): AwakeTimer {
  // No timer can wait for less than a millisecond, and fractions leave rounding errors.
  const negligible = Math.min(1, step / 2);
  let left = span;
  let timer: NodeJS.Timeout | undefined;
  let ending: NodeJS.Immediate | undefined;
  const startStep = (): void => {
    const length = timerSpan(Math.min(left, step));
    const began = clock?.() ?? 0;
    timer = setTimeout(() => {
      left -= clock === undefined ? length : Math.min(length, clock() - began);
      // An answer may have arrived during a pause. Node.js reads its sockets before it runs the callback of setImmediate.
      if (left <= negligible) ending = setImmediate(continueOrEnd);
      else continueOrEnd();
    }, length);
  };
  const continueOrEnd = (): void => {
    if (left <= negligible) {
      onEnd();
      return;
    }
    startStep();
    onStep?.();
  };
  startStep();
  return {
    cancel: () => {
      clearTimeout(timer);
      clearImmediate(ending);
    },
    restart: () => {
      left = span;
    },
  };
}

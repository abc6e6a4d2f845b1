import type { Milliseconds } from '../../domain/time.js';
import { sleep } from '../time/deadline.js';
import { backoffDelay, type Backoff } from '../time/retry.js';
import { LogOnce } from './log-once.js';
import type { WakeUp } from './wake-up.js';
import type { WaitingClients } from './waiting-clients.js';

export interface Schedule {
  /** The pause between two iterations. A function is asked before each pause. With undefined, only `wake` ends the pause. */
  readonly interval: Milliseconds | (() => Milliseconds | undefined);
  /** The pause before the first iteration. The default is `interval`. */
  readonly first?: Milliseconds | 'at once';
  /** Each iteration gives way to these. */
  readonly waitingClients?: Pick<WaitingClients, 'giveWay'> | undefined;
  /** Ends a pause early. */
  readonly wake?: WakeUp;
  /**
   * Gets each error once, until an iteration succeeds, and none after an abort. Without this function, an error ends the task.
   * @param failures how many iterations in a row have failed
   */
  readonly onError?: (error: string, failures: number) => void;
  /** `onError` hears nothing until this many iterations in a row have failed. */
  readonly reportFrom?: number;
  /** Replaces `interval` after an iteration that has failed. */
  readonly backoff?: Backoff;
}

/** Runs `iterate` again and again, until the signal is aborted. Iterations never overlap, and none begins after the abort. */
export async function periodically(
  { interval, first, waitingClients, wake, onError, reportFrom = 1, backoff }: Schedule,
  signal: AbortSignal,
  iterate: () => Promise<unknown>,
): Promise<void> {
  const problems = new LogOnce();
  let failures = 0;
  const next = (): Milliseconds | undefined => {
    if (backoff !== undefined && failures > 0) return backoffDelay(failures - 1, backoff);
    return typeof interval === 'number' ? interval : interval();
  };
  const report = (error: string): void => onError?.(error, failures + 1);
  const isExpected = (): boolean => signal.aborted || failures + 1 < reportFrom;
  for (let pause = first ?? next(); ; pause = next()) {
    if (pause !== 'at once') await (wake?.wait(pause, signal) ?? sleep(pause ?? Infinity, signal));
    if (waitingClients !== undefined) await waitingClients.giveWay(signal);
    if (signal.aborted) return;
    if (onError === undefined) await iterate();
    else if ((await problems.attempt('iteration', iterate, report, isExpected)) === undefined) failures = 0;
    else failures += 1;
  }
}

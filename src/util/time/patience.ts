import type { Milliseconds } from '../../domain/time.js';

/** `patientTimer` splits its timeout into this many consecutive calls of `setTimeout`. */
const SLICES = 4;

/**
 * A replacement for `setTimeout` when waiting for an answer from another host. An answer can arrive while this process
 * is frozen. When the process resumes, a normal timer could fire before the answer is read, and report a false timeout.
 * To prevent a false timeout, `patientTimer` waits in several slices. After each slice, Node.js reads any answer that
 * has arrived.
 *
 * @returns a function that cancels the timer
 */
export function patientTimer(ms: Milliseconds, onEnd: () => void): () => void {
  let timer: NodeJS.Timeout | undefined;
  let turn: NodeJS.Immediate | undefined;
  const wait = (left: number): void => {
    timer = setTimeout(() => {
      // Node.js reads its sockets before it runs the callback of setImmediate.
      turn = setImmediate(() => (left > 1 ? wait(left - 1) : onEnd()));
    }, ms / SLICES);
  };
  wait(SLICES);
  return () => {
    clearTimeout(timer);
    clearImmediate(turn);
  };
}

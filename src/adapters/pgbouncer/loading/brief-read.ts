import type { Milliseconds } from '../../../domain/time.js';
import { startAwakeTimer } from '../../../util/time/awake-timer.js';

const PATIENCE: Milliseconds = 200;

/** Reads a file whose last version will do if the disk is slow. The read then goes on, and nobody waits for it. */
export class BriefRead {
  #isLate = false;

  /** @returns undefined if this read, or an earlier one, is late */
  run<T>(read: () => Promise<T>): Promise<T | undefined> {
    if (this.#isLate) return Promise.resolve(undefined);
    return new Promise((resolve, reject) => {
      const cancel = startAwakeTimer(PATIENCE, () => {
        this.#isLate = true;
        resolve(undefined);
      }).cancel;
      const end = (): void => {
        cancel();
        this.#isLate = false;
      };
      read().finally(end).then(resolve, reject);
    });
  }
}

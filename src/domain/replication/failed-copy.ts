import { PgcmError } from '../errors.js';

/** A copy has failed, although the primary and the network were there. So the next one may fail in the same way. */
export class FailedCopy extends PgcmError {
  constructor(message: string) {
    super('unavailable', message);
  }
}

/** A member's `problem` begins with these words once it has given up. Other hosts look for them. */
export const COPY_STOPPED = 'the copy has stopped, after it failed twice in the same way';

export const isCopyStopped = (problem: string | undefined): boolean =>
  problem?.startsWith(COPY_STOPPED) === true;

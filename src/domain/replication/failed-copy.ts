import { PgcmError } from '../errors.js';

/** A copy has failed, although the primary and the network were there. So the next one may fail in the same way. */
export class FailedCopy extends PgcmError {
  constructor(message: string) {
    super('unavailable', message);
  }
}

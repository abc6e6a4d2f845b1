import { PgcmError } from '../errors.js';

/** A copy has failed, although the primary and the network were there. So the next one may fail in the same way. */
export class FailedCopy extends PgcmError {
  /** The file and block, if the primary has a page with a wrong checksum. */
  readonly badPage: string | undefined;

  constructor(message: string, badPage?: string) {
    super('unavailable', message);
    this.badPage = badPage;
  }
}

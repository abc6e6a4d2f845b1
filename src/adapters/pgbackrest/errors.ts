import { PgcmError } from '../../domain/errors.js';
import { UNDECRYPTABLE } from './reasons.js';

export class PgBackRestError extends PgcmError {
  readonly isUndecryptable: boolean;
  /** The same on all members that have this error. */
  readonly withoutMember: PgcmError;

  constructor(member: string, what: string, reason: string) {
    super('unavailable', `pgBackRest on ${member} could not ${what}: ${reason}`);
    this.isUndecryptable = reason.startsWith(UNDECRYPTABLE);
    this.withoutMember = new PgcmError(this.code, `pgBackRest could not ${what}: ${reason}`);
  }
}

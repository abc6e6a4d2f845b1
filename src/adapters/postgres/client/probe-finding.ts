import { DatabaseError } from 'pg';
import { describeError, hasCode } from '../../../domain/errors.js';
import type { ProbeFinding } from '../../../domain/routing/route-probe.js';
import { verdictOf } from '../../../domain/checks/server-access.js';
import { answerOfError } from '../../../util/net/socket-errors.js';
import { causeOfState } from '../process/error-causes.js';

/** read_only_sql_transaction: the server is a standby. */
const READ_ONLY = '25006';

/** Classifies an error from PostgreSQL. A server that is full, or that refuses only this login, serves its clients. */
export function findingOfError(sqlState: string, message: string): ProbeFinding {
  if (verdictOf({ cause: causeOfState(sqlState) }) !== 'serves') return { kind: 'rejects', why: message };
  if (sqlState === READ_ONLY) return { kind: 'read-only', why: message };
  return { kind: 'accepts', trouble: message };
}

/** Classifies the error of a failed probe. Rethrows `error` if the caller has aborted the probe. */
export function findingOf(error: unknown): ProbeFinding {
  if (hasCode(error, 'aborted')) throw error;
  if (error instanceof DatabaseError) return findingOfError(error.code ?? '', error.message);
  const why = describeError(error);
  // The code `refused` means that pgcm itself abandoned the login: TLS failed, or the password would have been sent
  // unencrypted. But the server did answer, so it probably accepts clients.
  if (hasCode(error, 'refused')) return { kind: 'accepts', trouble: why };
  return { kind: hasCode(error, 'timed-out') || answerOfError(error) === 'silent' ? 'silent' : 'gone', why };
}

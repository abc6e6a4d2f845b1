import { DatabaseError } from 'pg';
import { describeError, hasCode } from '../../../domain/errors.js';
import type { ProbeFinding } from '../../../domain/routing/route-probe.js';

/**
 * These SQLSTATEs mean that the server currently accepts no clients: admin_shutdown, crash_shutdown and
 * cannot_connect_now.
 */
const ACCEPTS_NOBODY = new Set(['57P01', '57P02', '57P03']);

/** read_only_sql_transaction: the server is a standby. */
const READ_ONLY = '25006';

/**
 * Classifies an error from PostgreSQL. The SQLSTATEs above count as `rejects` or `read-only`. Any other error, such as
 * a wrong password, counts as `accepts`: the server is up and handles connections.
 */
export function findingOfError(sqlState: string, message: string): ProbeFinding {
  if (ACCEPTS_NOBODY.has(sqlState)) return { kind: 'rejects', why: message };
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
  return { kind: hasCode(error, 'timed-out') || isSilence(error) ? 'silent' : 'gone', why };
}

/** Whether the kernel has reported a timeout or an unreachable host. */
function isSilence(error: unknown): boolean {
  const code = error instanceof Error && 'code' in error ? error.code : undefined;
  return code === 'ETIMEDOUT' || code === 'EHOSTUNREACH' || code === 'EHOSTDOWN' || code === 'ENETUNREACH';
}

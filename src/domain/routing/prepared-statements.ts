import type { Bouncer } from './bouncer.js';
import { hasCode } from '../errors.js';

/** Whether a PgBouncer keeps the prepared statements of its clients apart. `unsupported`: it is older than 1.21. */
export type PreparedStatements = 'on' | 'off' | 'unsupported';

/** @throws the same PgcmErrors as Bouncer */
export async function preparedStatementsOf(
  bouncer: Pick<Bouncer, 'setting'>,
  signal: AbortSignal,
): Promise<PreparedStatements> {
  try {
    return (await bouncer.setting('max_prepared_statements', signal)) === '0' ? 'off' : 'on';
  } catch (error) {
    if (hasCode(error, 'invalid-answer')) return 'unsupported';
    throw error;
  }
}

import type { FailureCause } from '../../../domain/checks/rehearsal.js';
import type { ServerMessage } from '../../../domain/checks/server-text.js';
import { causeOfFault } from '../process/error-causes.js';

/** PgBouncer gives each of its errors this SQLSTATE, and psql has none for a failed login. */
const SAYS_NOTHING = ['', '08P01'];

/** Why a login has failed. Undefined if no special advice would help. */
export function causeOfLogin({ message, code = '', routine }: ServerMessage): FailureCause | undefined {
  if (SAYS_NOTHING.includes(code)) {
    if (message.includes('permission denied for database')) return 'no-connect';
    if (/password (authentication failed|supplied)/.test(message)) return 'password';
    return message.includes('No such file or directory')
      ? causeOfLogin({ message, code: '58P01' })
      : undefined;
  }
  if (code.startsWith('28')) return code === '28P01' ? 'password' : 'closed';
  // An unreadable file has the same SQLSTATE as a missing privilege.
  if (routine === 'CheckMyDatabase' && code === '42501') return 'no-connect';
  if (routine === 'CheckMyDatabase' && code === '55000') return 'closed';
  const fault = causeOfFault(code, message);
  return fault === 'lost-memory' || fault === 'damaged' ? fault : undefined;
}

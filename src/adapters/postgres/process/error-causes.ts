import type { AccessCause } from '../../../domain/checks/server-access.js';

/** The first match counts. */
const CAUSES_OF_STATES: readonly (readonly [RegExp, AccessCause])[] = [
  [/^57P03/, 'not-accepting'],
  // A shutdown, a crash or an administrator has ended the session.
  [/^57P0[12]/, 'closed'],
  // lock_timeout, authentication_timeout or a deadlock has ended the wait.
  [/^(55P03|57014|40P01)/, 'lock'],
  [/^53300/, 'full'],
  [/^53/, 'exhausted'],
  // pg_hba.conf, the role, the database, a privilege, or ALLOW_CONNECTIONS.
  [/^(28|3D000|42501|55000)/, 'refused'],
];

/** Classifies an error with which PostgreSQL has answered. */
export function causeOfState(sqlState: string): AccessCause {
  return CAUSES_OF_STATES.find(([states]) => states.test(sqlState))?.[1] ?? 'faulty';
}

/** The fields of PostgreSQL's error message. */
export type ErrorFields = Readonly<
  Partial<Record<'message' | 'detail' | 'hint' | 'where', string | undefined>>
>;

/** Some SQLSTATEs have two meanings. This tells them apart by words that no translation changes. */
export function causeOfError(
  sqlState: string,
  { message = '', detail = '', hint = '', where }: ErrorFields,
): AccessCause {
  const cause = causeOfState(sqlState);
  if (sqlState === '54000' && /vacuum|wraparound/i.test(`${message} ${hint}`)) return 'no-ids';
  if (cause === 'exhausted' && hint.includes('max_locks_per_transaction')) return 'lock-table';
  // An unreadable file counts as a missing privilege, and a missing folder as a missing database.
  if (cause === 'refused' && /\b(global|base|pg_tblspc)\/\w/.test(`${message} ${detail}`)) return 'faulty';
  // A login trigger is the site's own rule, and may spare the standbys only until their promotion.
  return cause === 'faulty' && where?.includes('PL/') === true ? 'refused' : cause;
}

/** No translation changes the SQLSTATE, so 0.6.0 looks for it in the text. */
export const withState = (message: string, sqlState: string): string => `${message} (SQLSTATE ${sqlState})`;

/**
 * Narrows down the cause `faulty`. Only a start creates PostgreSQL's files in /dev/shm. The data is damaged if
 * PostgreSQL calls it corrupt, or if one of its files is gone or makes no sense. Wrong permissions are no damage.
 */
export function causeOfFault(sqlState: string, message: string): AccessCause {
  if (sqlState === '58P01' && /\/PostgreSQL\.\d+\b/.test(message)) return 'lost-memory';
  const isOfDataFile = /^(XX000|58P01)/.test(sqlState) && /(?<![\w/])(global|base)\/\w/.test(message);
  const isCorrupt = /^XX00[12]/.test(sqlState) || message.includes('could not open critical system index');
  return isOfDataFile || isCorrupt ? 'damaged' : 'faulty';
}

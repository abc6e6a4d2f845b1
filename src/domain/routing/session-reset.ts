import { SESSION_MARK } from './session-use.js';

/**
 * What PgBouncer runs on a pooled backend after each transaction, so that the next client inherits nothing.
 *
 * DISCARD ALL would also drop the statements that PgBouncer has prepared for the drivers, and the evidence of clients
 * that need a session. PgBouncer sends at most 506 bytes, and closes the connection if the reset is longer. The reset
 * uses all of them, hence the short names and the missing spaces.
 */

/**
 * PgBouncer ignores an error of the reset, but reuses no backend in a failed transaction block. The block is committed
 * first, so that the client's settings cannot make the rest fail. It needs no privilege and no snapshot.
 */
const settings = (more: string): string =>
  `BEGIN;RESET ALL;RESET SESSION AUTHORIZATION;RESET ROLE;${more}END;`;

const OBJECTS = 'CLOSE ALL;DISCARD SEQUENCES;DISCARD TEMP;';

/** A custom setting is NULL until it is first set, and '' ever after. So each later reset can repeat the mark. */
const IS_MARKED = "current_setting('p.m','t')=''";
const MARK = `set_config('application_name',set_config('p.m','${SESSION_MARK}','t'),'f')`;

const OR_LISTENS = 'OR EXISTS(SELECT pg_listening_channels())';

/**
 * Reading pg_locks is slow and blocks the lock manager, so a backend does it only in its first eight resets of each
 * second. Each reset scans pg_am (2601), and PostgreSQL zeroes that counter when it flushes its statistics.
 */
const OR_HOLDS_LOCK =
  'OR pg_stat_get_xact_numscans(2601)<9 AND pg_backend_pid()IN(SELECT pid FROM pg_locks WHERE objsubid>0)';

/** Only a marked backend releases its locks. Otherwise a client would lose its lock, and nobody would know. */
const release = (more: string): string =>
  `SELECT pg_advisory_unlock_all(),${MARK}FROM pg_am WHERE ${IS_MARKED}${more}${OR_HOLDS_LOCK};UNLISTEN*;`;

/** DEALLOCATE ALL cannot spare the drivers' statements, so after a PREPARE, the backend terminates. Only its login role may do that. */
const TERMINATE_IF_PREPARED =
  'SET LOCAL ROLE NONE;SELECT pg_terminate_backend(pg_backend_pid())FROM pg_prepared_statements WHERE from_sql';

/**
 * @param poolsPrepared whether PgBouncer keeps the prepared statements of its clients apart. Otherwise all must go.
 * @param readOnly the SET of the read-only endpoint. It takes the bytes of the search for LISTEN, which a standby refuses.
 */
export function sessionReset(poolsPrepared: boolean, readOnly?: string): string {
  return [
    settings(readOnly === undefined ? '' : `${readOnly};`),
    poolsPrepared ? '' : 'DEALLOCATE ALL;',
    OBJECTS,
    release(readOnly === undefined ? OR_LISTENS : ''),
    poolsPrepared ? TERMINATE_IF_PREPARED : '',
  ].join('');
}

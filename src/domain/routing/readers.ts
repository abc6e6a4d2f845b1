import type { Milliseconds } from '../time.js';

/**
 * What a standby reports about its read-only clients:
 *
 *     welcome  nobody plans to stop or promote this standby
 *     none     a promotion is planned, and there were no readers to send away
 *     leaving  the proxies are to send readers elsewhere, and running transactions have time to end
 *     gone     like `leaving`, but pgcm no longer waits
 */
export const readerStates = ['welcome', 'none', 'leaving', 'gone'] as const;
export type ReaderState = (typeof readerStates)[number] | 'unknown';

/** The sessions of applications on a standby. */
export interface Readers {
  readonly sessions: number;
  /** The age of the oldest open transaction, or undefined if none is open. */
  readonly oldest: Milliseconds | undefined;
}

/** The last statement of a backend that a relay has opened ahead of a move. No reader uses it. */
export const SPARE_BACKEND = '-- pgcm: waits for a session';

/** Returns `Readers`. PgBouncer connects through TCP, even on the same host. pgcm's own sessions are no readers. */
export const READERS_QUERY = `
  SELECT count(*)::int AS sessions, 1000 * extract(epoch FROM clock_timestamp() - min(xact_start))::float8 AS oldest
  FROM pg_stat_activity
  WHERE backend_type = 'client backend' AND client_addr IS NOT NULL AND pid <> pg_backend_pid()
    AND usename !~ '^pgcm' AND application_name !~ '^pgcm' AND query IS DISTINCT FROM '${SPARE_BACKEND}'`;

/** Every proxy has sent its readers elsewhere after this time. A session that is still there connects directly. */
const PROXIES_REACT_WITHIN: Milliseconds = 4_000;

/**
 * A moment without sessions proves nothing: PgBouncer closes its connections in a reload, and then opens new ones. If
 * one of them fails, it gives its clients errors, even those that another standby could serve.
 */
const WITHOUT_SESSIONS_FOR: Milliseconds = 1_000;

/**
 * Whether a stop can spare no more readers by waiting.
 * @param elapsed the time since the proxies were told to avoid the standby
 * @param quiet the part of that time since a session was last seen
 */
export function haveLeft({ oldest }: Readers, elapsed: Milliseconds, quiet: Milliseconds): boolean {
  return quiet >= WITHOUT_SESSIONS_FOR || elapsed - (oldest ?? 0) >= PROXIES_REACT_WITHIN;
}

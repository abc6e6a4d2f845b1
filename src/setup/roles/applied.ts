import type { HostLogin } from '../../domain/cluster/host-logins.js';
import { hasCode } from '../../domain/errors.js';
import type { Milliseconds } from '../../domain/time.js';
import { quoteText } from '../../adapters/postgres/settings/settings.js';
import { until } from '../../util/time/until.js';
import { readSecrets } from '../certificates/cluster-secrets.js';
import { sql } from '../programs/postgres.js';
import type { System } from '../system.js';

const LIMIT: Milliseconds = 15_000;

/**
 * Waits until the PostgreSQL on this host shows that the primary has applied a change.
 * @param changed the roles with their new lists. A role without a list must have lost its login.
 * @returns false if that has not happened in time, or if this host cannot tell
 */
export async function untilApplied(
  system: System,
  changed: readonly (Pick<HostLogin, 'role'> & Partial<Pick<HostLogin, 'serves'>>)[],
  signal: AbortSignal,
): Promise<boolean> {
  const tests = changed.map(({ role, serves }) => {
    const found = `SELECT FROM pg_authid WHERE rolname = ${quoteText(role)} AND rolcanlogin`;
    if (serves === undefined) return `NOT EXISTS (${found})`;
    return `EXISTS (${found} AND shobj_description(oid, 'pg_authid') = ${quoteText(JSON.stringify(serves))})`;
  });
  if (tests.length === 0) return true;
  const place = (await readSecrets(system).catch(() => undefined))?.place;
  if (place === undefined) return false;
  const holds = async (): Promise<boolean> =>
    (await sql(system, place, `SELECT ${tests.join(' AND ')}`)) === 't';
  return until(holds, { what: "waiting for the hosts' roles", every: 200, limit: LIMIT }, signal).catch(
    (error: unknown) => {
      if (hasCode(error, 'unavailable')) return false;
      throw error;
    },
  );
}

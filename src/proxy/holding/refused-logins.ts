import type { Bouncer, BouncerPool } from '../../domain/routing/bouncer.js';
import type { Milliseconds } from '../../domain/time.js';
import { sleep } from '../../util/time/deadline.js';

/** A pool that has had no server connection for this long, although PostgreSQL answers, is being refused. */
const REFUSED_AFTER: Milliseconds = 2_000;

/** PgBouncer checks its timeouts three times a second. */
const NEXT_CHECK: Milliseconds = 500;

/**
 * Disconnects the waiting clients of `roles` if PgBouncer cannot log in for them. PgBouncer logs in to PostgreSQL with
 * the SCRAM keys of the role's last client login, and a new password makes these keys useless. Only another client
 * login brings new keys. PgBouncer 1.24 disconnects such clients itself, but 1.18 lets them wait for query_wait_timeout.
 *
 * PgBouncer 1.18 cannot disconnect a single client. So this function lowers query_wait_timeout for a moment, and does
 * nothing if that could hit the clients of another pool.
 * @returns the roles whose clients were disconnected
 */
export async function endRefusedWaits(
  bouncer: Bouncer,
  roles: ReadonlySet<string>,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const all = await bouncer.pools(signal);
  const pools = all.filter(({ clientsWaiting }) => clientsWaiting > 0);
  const isRefused = ({ user, servers, longestWait }: BouncerPool): boolean =>
    roles.has(user) && servers === 0 && longestWait >= REFUSED_AFTER;
  const refused = pools.filter(isRefused);
  if (refused.length === 0 || (await waitsAtLimit(bouncer, refused, all, signal))) return [];
  const limit = Math.min(...refused.map(({ longestWait }) => longestWait));
  if (pools.some((pool) => !isRefused(pool) && pool.longestWait + 2 * NEXT_CHECK >= limit)) return [];
  const { overrides } = bouncer;
  // That owner would win, so nobody would be disconnected.
  if (overrides.stateOf('outage') === 'declared') return [];
  try {
    await overrides.declare('refused-logins', { query_wait_timeout: (limit / 1_000).toFixed(3) }, signal);
    await sleep(NEXT_CHECK, signal);
  } finally {
    await overrides.withdraw('refused-logins', new AbortController().signal);
  }
  return [...new Set(refused.map(({ user }) => user))];
}

/** Whether one of these pools has no connection because its database or its role has reached its limit. */
async function waitsAtLimit(
  bouncer: Bouncer,
  empty: readonly BouncerPool[],
  all: readonly BouncerPool[],
  signal: AbortSignal,
): Promise<boolean> {
  for (const [of, setting] of [
    ['database', 'max_db_connections'],
    ['user', 'max_user_connections'],
  ] as const) {
    const limit = Number(await bouncer.setting(setting, signal)) || Infinity;
    const taken = (pool: BouncerPool): number =>
      all.reduce((sum, other) => sum + (other[of] === pool[of] ? other.servers : 0), 0);
    if (empty.some((pool) => taken(pool) >= limit)) return true;
  }
  return false;
}

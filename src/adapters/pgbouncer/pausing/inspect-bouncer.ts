import type { Bouncer, BouncerDatabase, BouncerPool, PauseScope } from '../../../domain/routing/bouncer.js';
import { describeError } from '../../../domain/errors.js';
import type { BouncerInspection } from '../../../domain/checks/inspection.js';
import { preparedStatementsOf } from '../../../domain/routing/prepared-statements.js';
import type { Limit } from '../../../domain/time.js';
import { runWithDeadline } from '../../../util/time/deadline.js';

export interface InspectedBouncer {
  readonly inspection: BouncerInspection;
  /** The number of waiting clients. Only the databases that a pause affects are counted. */
  readonly clientsWaiting: number;
  /** Whether this PgBouncer shares connections between clients, but does not keep their prepared statements apart. */
  readonly cannotPrepare: boolean;
}

/** Selects the databases that a pause affects. */
export type HeldDatabases = (databases: readonly BouncerDatabase[]) => PauseScope;

/** The expected format of PgBouncer's query_wait_timeout. If the value does not match, the timeout is unknown. */
const SECONDS = /^\d{1,9}(\.\d+)?$/;

/**
 * Reads the settings of a PgBouncer that matter for a pause. If the PgBouncer does not answer, the result contains the
 * error.
 */
export async function inspectBouncer(
  bouncer: Bouncer,
  held: HeldDatabases,
  timeout: Limit,
  signal: AbortSignal,
): Promise<InspectedBouncer> {
  const { name } = bouncer;
  try {
    return await runWithDeadline(
      `reading the settings of the PgBouncer at ${name}`,
      timeout,
      signal,
      async (on) => {
        const [databases, pools, poolMode, wait] = await Promise.all([
          bouncer.databases(on),
          bouncer.pools(on, 'all'),
          bouncer.setting('pool_mode', on),
          bouncer.setting('query_wait_timeout', on),
        ]);
        const prepared = await preparedStatementsOf(bouncer, on);
        const scope = held(databases);
        const isHeld = (database: string): boolean => scope === 'all' || scope.includes(database);
        const own = pools.filter(({ database }) => isHeld(database));
        const session = sessionPooled(databases, own, poolMode).filter(isHeld);
        const queryWaitTimeout = SECONDS.test(wait) ? Math.round(Number(wait) * 1_000) : undefined;
        return {
          inspection: { name, error: '', sessionPooled: session, queryWaitTimeout },
          clientsWaiting: own.reduce((sum, pool) => sum + pool.clientsWaiting, 0),
          cannotPrepare: prepared !== 'on' && poolMode !== 'session',
        };
      },
    );
  } catch (thrown) {
    const error = describeError(thrown);
    const inspection = { name, error, sessionPooled: [], queryWaitTimeout: undefined };
    return { inspection, clientsWaiting: 0, cannotPrepare: false };
  }
}

/**
 * Finds the databases with session pooling. A database uses its own pool_mode if it has one, and otherwise
 * `defaultMode`. The pool_mode of a user overrides both. So this function also checks the effective mode of each pool
 * (SHOW POOLS).
 */
function sessionPooled(
  databases: readonly BouncerDatabase[],
  pools: readonly BouncerPool[],
  defaultMode: string,
): readonly string[] {
  const found = new Set<string>();
  for (const { name, poolMode } of databases) if ((poolMode ?? defaultMode) === 'session') found.add(name);
  for (const { database, poolMode, isRelayed } of pools)
    if (poolMode === 'session' && isRelayed !== true) found.add(database);
  for (const { name, isRelayed } of databases) if (isRelayed === true) found.delete(name);
  return [...found].sort();
}

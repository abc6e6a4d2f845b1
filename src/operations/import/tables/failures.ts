import type { Milliseconds } from '../../../domain/time.js';
import { monotonic } from '../../../util/time/clock.js';
import { type Flow, OWN } from '../servers.js';

/**
 * PostgreSQL's replication workers repeat a failed step forever. This tells that from slow work, by SQL alone: a slow worker
 * lives on, and one that was interrupted gets further the next time.
 */

export const OWN_SUBSCRIPTION = `(SELECT oid FROM pg_subscription WHERE subname = '${OWN}'
  AND subdbid = (SELECT oid FROM pg_database WHERE datname = current_database()))`;

/** The position of the source up to which the cluster has applied all. */
export const originProgress = ({ database, to }: Flow, isFlushed: boolean): Promise<string | undefined> =>
  to.value(database, `SELECT pg_replication_origin_progress('pg_' || ${OWN_SUBSCRIPTION}, $1)`, isFlushed);

/** Moves with each transaction that is applied. It asks only the cluster, where pgcm may read all. */
export function appliedPosition(flow: Flow): Promise<string | undefined> {
  const { database, from, slot } = flow;
  return from.side === 'source'
    ? originProgress(flow, false)
    : from.value(database, 'SELECT confirmed_flush_lsn FROM pg_replication_slots WHERE slot_name = $1', slot);
}

/** How often the workers have failed so far. PostgreSQL 14 does not count that. */
export async function errorCount(
  { database, to }: Flow,
  kind: 'apply' | 'sync',
): Promise<number | undefined> {
  if ((await to.version(database)) < 15) return undefined;
  return to.value<number>(
    database,
    `SELECT ${kind}_error_count::float8 FROM pg_stat_subscription_stats WHERE subid = ${OWN_SUBSCRIPTION}`,
  );
}

export interface WorkerSighting {
  /** Changes when the work gets further. */
  readonly place: string | undefined;
  /** The process that is at work, if any. */
  readonly process: number | null | undefined;
  readonly errors: number | undefined;
}

export const LOOK_INTERVAL: Milliseconds = 2_000;

const ATTEMPTS = 3;
const PERSISTENT: Milliseconds = 6_000;

/** Without a count of errors, a worker that has failed looks like one that has not begun yet. */
const PERSISTENT_UNCOUNTED: Milliseconds = 60_000;

/** The failures of one worker at one place. */
export class FailureStreak {
  #last: WorkerSighting | undefined;
  #failures = 0;
  #since: Milliseconds = 0;

  /** @returns whether the worker has just failed once more, and has done so too often for an accident */
  see(now: WorkerSighting): boolean {
    const last = this.#last;
    this.#last = now;
    if (last === undefined || last.place !== now.place) {
      this.#failures = 0;
      this.#since = monotonic();
      return false;
    }
    const livesOn = typeof now.process === 'number' && now.process === last.process;
    if (livesOn || (now.errors !== undefined && now.errors <= (last.errors ?? 0))) return false;
    this.#failures += 1;
    const patience = now.errors === undefined ? PERSISTENT_UNCOUNTED : PERSISTENT;
    return this.#failures >= ATTEMPTS && monotonic() - this.#since >= patience;
  }
}

/** The worker that applies the changes. */
export const sightStream = async (flow: Flow): Promise<WorkerSighting> => ({
  errors: await errorCount(flow, 'apply'),
  process: await flow.to.value<number>(
    flow.database,
    `SELECT pid FROM pg_stat_get_subscription(${OWN_SUBSCRIPTION}) WHERE relid IS NULL`,
  ),
  place: await appliedPosition(flow),
});

/** The source's slot for the copy of the table in a row of pg_subscription_rel. */
const COPY_SLOT = `format('pg_%s_sync_%s_%s', srsubid, srrelid, (pg_control_system()).system_identifier)`;

/** The tables whose copy can never end, because the source has given up their slot. PostgreSQL counts no error for them. */
export async function tablesWithLostSlot({ database, from, to }: Flow): Promise<readonly string[]> {
  const lost = await from.list(
    database,
    `SELECT slot_name FROM pg_replication_slots WHERE wal_status = 'lost'`,
  );
  if (lost.length === 0) return [];
  return to.list(
    database,
    `SELECT srrelid::regclass::text FROM pg_subscription_rel WHERE srsubstate IN ('d', 'f') AND ${COPY_SLOT} = ANY ($1)`,
    lost,
  );
}

/** The workers of the tables whose copy has begun, by the name of the table. */
export async function sightCopies(flow: Flow): Promise<ReadonlyMap<string, WorkerSighting>> {
  const { database, from, to } = flow;
  const errors = await errorCount(flow, 'sync');
  const tables = await to.rows<{ name: string; place: string; pid: number | null; slot: string }>(
    database,
    `SELECT srrelid::regclass::text AS name, srsubstate AS place, pid, ${COPY_SLOT} AS slot
     FROM pg_subscription_rel LEFT JOIN pg_stat_get_subscription(${OWN_SUBSCRIPTION}) ON relid = srrelid WHERE srsubstate IN ('d', 'f')`,
  );
  const slots = await from.rows<{ name: string; pid: number | null }>(
    database,
    'SELECT slot_name AS name, active_pid AS pid FROM pg_replication_slots',
  );
  return new Map(
    tables.flatMap(({ name, place, pid, slot }) => {
      const held = slots.find((one) => one.name === slot);
      // A failed copy leaves its slot. Without one, the table waits for a free slot, which is not its fault.
      if (held === undefined && place === 'd') return [];
      // After a break of the network, the source holds the slot for a former worker until it notices.
      return [[name, { place, errors, process: held?.pid ?? pid }]];
    }),
  );
}

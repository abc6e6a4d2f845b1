import type { SessionsOrder } from '../../../domain/cluster/node-api.js';
import type { Milliseconds } from '../../../domain/time.js';
import { monotonic } from '../../../util/time/clock.js';
import { abortError, sleep } from '../../../util/time/deadline.js';
import type { Connection } from './connection.js';

const INTERVAL: Milliseconds = 2;

/** One statement looks and signals, so that a client has hardly any time to begin a transaction in between. */
const END_IDLE = `
  SELECT pid, CASE WHEN state = 'idle' AND state_change <= clock_timestamp() - $2::int * interval '1ms'
                   THEN pg_terminate_backend(pid) ELSE false END AS ended
  FROM pg_stat_activity WHERE pid = ANY ($1) AND pid <> pg_backend_pid() AND backend_type = 'client backend'`;

/**
 * Terminates each of these backends once it is idle. Its client gets the error of a shutdown, 57P01.
 * @returns the backends that were not idle in time
 */
export async function endIdleSessions(
  connection: Connection,
  { pids, idleFor, timeout }: SessionsOrder,
  signal: AbortSignal,
): Promise<readonly number[]> {
  const end = monotonic() + timeout;
  for (let left = pids; ;) {
    const rows = await connection.query(END_IDLE, [left, idleFor]);
    left = rows.filter((row) => row['ended'] !== true).map((row) => Number(row['pid']));
    if (left.length === 0 || monotonic() >= end) return left;
    if ((await sleep(INTERVAL, signal)) === 'aborted') throw abortError(signal, 'terminating idle sessions');
  }
}

import type { Milliseconds } from '../../../domain/time.js';
import { until } from '../../../util/time/until.js';
import type { Connection } from '../client/connection.js';
import { findProcess, isAlive, type DataProcess } from '../process/processes.js';

const POLL_INTERVAL: Milliseconds = 2;

/** The processes of a standby that receive and replay WAL. */
export interface RecoveryProcesses {
  /** Undefined unless the standby streams. */
  readonly receiver: DataProcess | undefined;
  readonly startup: DataProcess | undefined;
}

export async function recoveryProcesses(connection: Connection): Promise<RecoveryProcesses> {
  const [row] = await connection.query(
    `SELECT (SELECT pid FROM pg_stat_get_wal_receiver() WHERE status = 'streaming') AS receiver,
            (SELECT pid FROM pg_stat_get_activity(NULL) WHERE backend_type = 'startup') AS startup`,
  );
  const find = (pid: unknown): DataProcess | undefined =>
    typeof pid === 'number' ? findProcess(pid) : undefined;
  return { receiver: find(row?.['receiver']), startup: find(row?.['startup']) };
}

/**
 * Waits until the WAL receiver has exited. In a fast shutdown, a primary ends the stream only after the standby has
 * confirmed the shutdown checkpoint, which is the last record. The wait reads /proc, which costs less than a query.
 * @returns false if `limit` has passed
 */
export function untilStreamEnds(
  { receiver }: RecoveryProcesses,
  limit: Milliseconds,
  signal: AbortSignal,
): Promise<boolean> {
  const what = 'waiting for the shutdown of the old primary';
  return until(
    () => receiver === undefined || !isAlive(receiver),
    { what, every: POLL_INTERVAL, limit },
    signal,
  );
}

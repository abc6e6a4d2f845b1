import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import type { Milliseconds } from '../../domain/time.js';
import { parsePosition } from '../../domain/wal-position.js';
import { textOf, withConnection } from '../client/connection.js';
import type { ServerOptions } from './options.js';
import { hasLogicalSlots } from './slot-settings.js';
import { startForPromotion } from './start.js';
import { stop } from './stop.js';
import { recoveryProcesses, untilStreamEnds } from './stream-end.js';

/** A standby with a logical slot does not start with hot_standby = off. */
export async function canLowerLimits({ member, dataDirectory }: ServerOptions, log: Log): Promise<boolean> {
  if (!(await hasLogicalSlots(dataDirectory))) return true;
  const text = `${member} keeps the higher limits in its promotion, because it has logical replication slots. See "Change max_connections or another limit" in docs/settings.md`;
  log.warn(events.postgresWarning, {}, text);
  return false;
}

/**
 * Restarts a standby for its promotion, with the limits that its files have. A standby that answers queries must run
 * with the primary's max_connections and its relatives, and would keep them as the new primary. With hot_standby = off,
 * PostgreSQL does not ask for that.
 * @param wait how long to wait for the old primary's last WAL
 * @returns how far the standby had received WAL. PostgreSQL forgets this at the restart.
 */
export async function restartWithOwnLimits(
  options: ServerOptions,
  wait: Milliseconds,
  log: Log,
  signal: AbortSignal,
): Promise<bigint> {
  const { local } = options;
  const [row] = await withConnection(local, local.timeout + wait, signal, async (connection, on) => {
    await untilStreamEnds(await recoveryProcesses(connection), wait, on);
    return connection.query('SELECT pg_last_wal_receive_lsn()::text AS received');
  });
  await stop(options, 'fast', signal);
  await startForPromotion(options, log, signal);
  return parsePosition(textOf(row?.['received'])) ?? 0n;
}

import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { z } from 'zod';
import { COPYING } from '../../../domain/replication/failover-slots.js';
import type { Upstream } from '../../../domain/server.js';
import type { Milliseconds } from '../../../domain/time.js';
import { until } from '../../../util/time/until.js';
import { sqlState, withConnection, type Connection } from '../client/connection.js';
import { CAN_COPY, IS_COPYING } from '../client/slot-conditions.js';
import type { ServerOptions } from '../options.js';
import { askMember } from '../wal/primary-wal.js';
import { readSettings, setWhileRunning } from '../settings/settings.js';
import { copySettings, isCopying, ownCopySettings } from './slot-settings.js';
import { extendedBy } from '../../../util/time/limits.js';

/** A standby cannot create a failover slot. So one that is no copy is left from this member's time as the primary. */
const LEFT_OVER = 'FROM pg_replication_slots WHERE failover AND NOT synced AND pg_is_in_recovery()';

const LOOK = `
  SELECT pg_is_in_recovery() AS recovery, ${CAN_COPY} AS can_copy, EXISTS (SELECT ${LEFT_OVER}) AS has_left_over,
         EXISTS (SELECT FROM pg_replication_slots WHERE failover) AS has_slots`;

const READY = 'SELECT FROM pg_replication_slots WHERE slot_name = ANY ($1::name[]) AND NOT temporary';

const SYNC_INTERVAL: Milliseconds = 500;
const SYNC_LIMIT: Milliseconds = 8_000;

/** Makes this standby copy the failover slots while the primary has any. PostgreSQL's own worker does the copying. */
export async function keepCopies(
  options: ServerOptions,
  primary: Upstream,
  signal: AbortSignal,
): Promise<void> {
  const { local, dataDirectory } = options;
  if (Number(await readFile(join(dataDirectory, 'PG_VERSION'), 'utf8')) < 17) return;
  const here = <T>(work: (connection: Connection) => Promise<T>): Promise<T> =>
    withConnection(local, local.timeout, signal, work);
  const [row] = await here((connection) => connection.query(LOOK));
  if (row?.['recovery'] !== true) return;
  const isWanted = row['can_copy'] === true && (await wantsCopies(options, primary, signal));
  if (isWanted === undefined) return;
  const written = await readSettings(dataDirectory);
  if (isWanted && !isCopying(written))
    await here((connection) => setWhileRunning(connection, { ...copySettings(written), [COPYING]: 'on' }));
  if (row['has_left_over'] === true && (isWanted || isCopying(written)))
    await withConnection(local, extendedBy(local.timeout, SYNC_LIMIT), signal, replaceLeftOver);
  // Only the worker can drop a copy, so it must keep running until the last one is gone.
  const own = isWanted || row['has_slots'] === true ? [] : ownCopySettings(written);
  if (own.length > 0) await here((connection) => reset(connection, own));
}

/** @returns undefined if that member is not running as a primary */
async function wantsCopies(
  options: ServerOptions,
  primary: Upstream,
  signal: AbortSignal,
): Promise<boolean | undefined> {
  const shape = z.object({ recovery: z.boolean(), wanted: z.boolean() });
  const { recovery, wanted } = await askMember(options, primary, shape, signal, {
    recovery: 'pg_is_in_recovery()',
    wanted: `${IS_COPYING} AND EXISTS (SELECT FROM pg_replication_slots WHERE failover)`,
  });
  return recovery ? undefined : wanted;
}

/**
 * Replaces a former primary's own slots with copies, which PostgreSQL refuses to do. A new copy starts at the oldest
 * catalog rows that any local slot keeps, and is ready when the primary's slot has passed them. So a temporary slot
 * keeps these rows meanwhile. Without it, the slot of a consumer that hangs would never be ready.
 */
async function replaceLeftOver(connection: Connection, signal: AbortSignal): Promise<void> {
  // These steps only save time. They fail if no slot is free, or if the worker runs at the same moment.
  const succeeds = (sql: string): Promise<boolean> =>
    connection.query(sql).then(
      () => true,
      (error: unknown) => {
        if (sqlState(error) === undefined) throw error;
        return false;
      },
    );
  await succeeds(`
    SELECT pg_copy_logical_replication_slot(slot_name, 'pgcm_keeps_rows', true)
    FROM (SELECT slot_name ${LEFT_OVER} AND wal_status <> 'lost' ORDER BY age(catalog_xmin) DESC LIMIT 1) AS oldest`);
  await connection.query(`SELECT pg_terminate_backend(active_pid, 1000) ${LEFT_OVER} AND active`);
  const dropped = await connection.query(
    `SELECT slot_name, pg_drop_replication_slot(slot_name) ${LEFT_OVER}`,
  );
  const names = dropped.map(({ slot_name: name }) => name);
  // The old slots have made the worker exit, and PostgreSQL starts it again only after 10 s.
  const isOver = async (): Promise<boolean> =>
    !(await succeeds('SELECT pg_sync_replication_slots()')) ||
    (await connection.query(READY, [names])).length === names.length;
  await until(
    isOver,
    { what: 'copying the failover slots', every: SYNC_INTERVAL, limit: SYNC_LIMIT },
    signal,
  );
}

async function reset(connection: Connection, names: readonly string[]): Promise<void> {
  for (const name of names) await connection.query(`ALTER SYSTEM RESET ${name}`);
  await connection.query('SELECT pg_reload_conf()');
}

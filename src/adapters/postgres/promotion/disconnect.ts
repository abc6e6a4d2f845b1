import { slotOf } from '../../../domain/replication/entitlement.js';
import type { FormerStandby } from '../../../domain/cluster/hosts.js';
import { sqlState, withConnection, type Connection, type PostgresOptions } from '../client/connection.js';

const OBJECT_IN_USE = '55006';

/** A standby reconnects at once after the first interruption, and may be faster than pgcm. Then it waits. */
const ATTEMPTS = 3;

const TERMINATE = `
  SELECT pg_terminate_backend(pid, 500) FROM pg_replication_slots JOIN pg_stat_activity ON pid = active_pid
  WHERE slot_name = $1 AND slot_type = 'physical' AND application_name = $2
    AND ($3::inet IS NULL OR client_addr = $3::inet)`;

const DROP = `SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = $1 AND NOT active`;

/**
 * Disconnects former members that still stream from this server, and drops their slots unless a member needs them.
 * Without its slot, a standby cannot stream again.
 */
export async function disconnectStandbys(
  local: PostgresOptions,
  former: readonly FormerStandby[],
  signal: AbortSignal,
): Promise<void> {
  await withConnection(local, local.timeout, signal, async (connection) => {
    const connected = await connection.query('SELECT application_name AS name FROM pg_stat_replication');
    for (const standby of former) {
      if (connected.some(({ name }) => name === standby.name)) await disconnect(connection, standby);
    }
  });
}

async function disconnect(connection: Connection, { name, address }: FormerStandby): Promise<void> {
  const slot = slotOf(name);
  for (let attempt = 0; attempt < ATTEMPTS; attempt += 1) {
    const ended = await connection.query(TERMINATE, [slot, name, address]);
    if (ended.length === 0 || address !== undefined) return;
    await connection.query(DROP, [slot]).catch((error: unknown) => {
      if (sqlState(error) !== OBJECT_IN_USE) throw error;
    });
  }
}

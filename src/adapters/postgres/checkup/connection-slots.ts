import type { ConnectionSlots } from '../../../domain/checks/checkup.js';
import type { Connection } from '../client/connection.js';

const SLOTS = `
  SELECT (SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'client backend')::int AS used,
         current_setting('max_connections')::int AS total,
         current_setting('superuser_reserved_connections')::int
           + COALESCE(current_setting('reserved_connections', true)::int, 0) AS reserved`;

export async function connectionSlots(connection: Connection): Promise<ConnectionSlots> {
  const [row = {}] = await connection.query(SLOTS);
  return { used: Number(row['used']), total: Number(row['total']), reserved: Number(row['reserved']) };
}

import type { ChecksumFailures } from '../../../domain/checks/checkup.js';
import { textOf, type Connection } from '../client/connection.js';

/** PostgreSQL counts here what queries and pg_basebackup have met. The row without a name has the shared catalogs. */
const FAILURES = `
  SELECT coalesce(datname, '') AS database, checksum_failures AS count,
         to_char(checksum_last_failure AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"') AS last
  FROM pg_stat_database WHERE checksum_failures > 0 ORDER BY checksum_last_failure DESC LIMIT 5`;

export async function checksumFailures(connection: Connection): Promise<readonly ChecksumFailures[]> {
  return (await connection.query(FAILURES)).map(({ database, count, last }) => ({
    database: textOf(database),
    count: Number(count),
    lastAt: textOf(last),
  }));
}

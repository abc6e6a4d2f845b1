import { procFile } from '../../../util/effort.js';
import type { Connection } from '../client/connection.js';

/** With fewer buffers, the gain is not worth a change of the host. */
const LARGE = 8 * 2 ** 30;

/** Before PostgreSQL 15, the other shared memory is estimated, and so is the size of a page. */
const PAGES = `
  SELECT pg_backend_pid() AS pid, bytes::float8,
         coalesce(current_setting('shared_memory_size_in_huge_pages', true)::int, ceil(bytes * 1.06 / 2 ^ 21)::int) AS pages
  FROM pg_size_bytes(current_setting('shared_buffers')) AS bytes WHERE current_setting('huge_pages') = 'try'`;

/**
 * How many huge pages a large server would use, if it could not get them at its start. Otherwise 0.
 * @param connection to a server on this host
 */
export async function missingHugePages(connection: Connection, large = LARGE): Promise<number> {
  const [row] = await connection.query(PAGES);
  if (row === undefined || Number(row['bytes']) < large) return 0;
  const status = procFile(Number(row['pid']), 'status');
  return /^Name:\s*post/.test(status) && /^HugetlbPages:\s*0 /m.test(status)
    ? Math.max(0, Number(row['pages']))
    : 0;
}

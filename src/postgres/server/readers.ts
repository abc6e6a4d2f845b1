import type { Readers } from '../../domain/readers.js';
import { withConnection, type PostgresOptions } from '../client/connection.js';

/** PgBouncer connects through TCP, even on the same host. pgcm's own sessions are no readers. */
const READERS = `
  SELECT count(*)::int AS sessions, 1000 * extract(epoch FROM clock_timestamp() - min(xact_start))::float8 AS oldest
  FROM pg_stat_activity
  WHERE backend_type = 'client backend' AND client_addr IS NOT NULL AND pid <> pg_backend_pid()
    AND usename !~ '^pgcm' AND application_name !~ '^pgcm'`;

/** Counts the sessions of applications in the local PostgreSQL. */
export async function countReaders(options: PostgresOptions, signal: AbortSignal): Promise<Readers> {
  const [row] = await withConnection(options, options.timeout, signal, (connection) =>
    connection.query(READERS),
  );
  const oldest = row?.['oldest'];
  return {
    sessions: Number(row?.['sessions'] ?? 0),
    oldest: typeof oldest === 'number' ? oldest : undefined,
  };
}

import { READERS_QUERY, type Readers } from '../../../domain/routing/readers.js';
import { withConnection, type PostgresOptions } from '../client/connection.js';

/** Counts the sessions of applications in the local PostgreSQL. */
export async function countReaders(options: PostgresOptions, signal: AbortSignal): Promise<Readers> {
  const [row] = await withConnection(options, options.timeout, signal, (connection) =>
    connection.query(READERS_QUERY),
  );
  const oldest = row?.['oldest'];
  return {
    sessions: Number(row?.['sessions'] ?? 0),
    oldest: typeof oldest === 'number' ? oldest : undefined,
  };
}

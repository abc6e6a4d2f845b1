import type { UnloggedTables } from '../../../domain/checks/checkup.js';
import type { Milliseconds } from '../../../domain/time.js';
import { sqlState, textOf, withConnection, type PostgresOptions } from '../client/connection.js';

/** For one database. */
const TIME_LIMIT: Milliseconds = 3_000;
const CONNECTIONS = 4;
const MOST_NAMES = 10;

const DATABASES = `SELECT datname::text FROM pg_catalog.pg_database WHERE datallowconn ORDER BY 1`;

/** The owner of a database can set its search_path, so the query sets its own. */
const tablesWith = (condition: string): string => `
  SET search_path = pg_catalog; SET lock_timeout = 100; SET statement_timeout = ${TIME_LIMIT};
  SELECT concat_ws('.', current_database(), nspname, relname) AS name, (count(*) OVER ())::int AS count
  FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
  WHERE CASE WHEN relpersistence = 'u' AND relkind = 'r' THEN ${condition} END ORDER BY 1 LIMIT ${MOST_NAMES}`;

const LOCK_NOT_AVAILABLE = '55P03';

/**
 * Looks in every database for unlogged tables that are not empty. Reads only the catalog and the sizes of files. After
 * an abort, the remaining databases count as skipped.
 */
export async function unloggedTables(options: PostgresOptions, signal: AbortSignal): Promise<UnloggedTables> {
  const rows = await withConnection(options, TIME_LIMIT, signal, (connection) => connection.query(DATABASES));
  const waiting = rows.map(({ datname }) => textOf(datname));
  const found = { names: [] as string[], count: 0, skipped: [] as string[] };
  const look = async (database: string): Promise<void> => {
    const tables = await withConnection({ ...options, database }, TIME_LIMIT, signal, (connection) =>
      connection.query(tablesWith('pg_relation_size(c.oid) > 0')).catch((error: unknown) => {
        // The size of a locked table cannot be read. Name all tables, rather than none.
        if (sqlState(error) === LOCK_NOT_AVAILABLE) return connection.query(tablesWith('true'));
        throw error;
      }),
    );
    found.names.push(...tables.map(({ name }) => textOf(name)));
    found.count += Number(tables[0]?.['count'] ?? 0);
  };
  const work = async (): Promise<void> => {
    while (!signal.aborted) {
      const database = waiting.shift();
      if (database === undefined) return;
      await look(database).catch(() => found.skipped.push(database));
    }
  };
  await Promise.all(Array.from({ length: CONNECTIONS }, work));
  return {
    names: found.names.sort().slice(0, MOST_NAMES),
    count: found.count,
    skipped: [...found.skipped, ...waiting].sort().slice(0, 10_000),
  };
}

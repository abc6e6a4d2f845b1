import type { SomeRelations, UnloggedTables } from '../../../domain/checks/checkup.js';
import type { Milliseconds } from '../../../domain/time.js';
import { sqlState, textOf, withConnection, type PostgresOptions, type Row } from '../client/connection.js';

/** For one database. */
const TIME_LIMIT: Milliseconds = 3_000;
const CONNECTIONS = 4;
const MOST_NAMES = 10;

const DATABASES = `SELECT datname::text FROM pg_catalog.pg_database WHERE datallowconn ORDER BY 1`;

/** Fewer forgotten rows do a table no harm. */
const MANY_CHANGES = 100_000;

/** The sequence of an unlogged table starts anew together with its table. */
const OF_UNLOGGED_TABLE = `
  SELECT FROM pg_depend d JOIN pg_class t ON t.oid = refobjid
  WHERE classid = 'pg_class'::regclass AND objid = c.oid AND refclassid = classid AND t.relpersistence = 'u'`;

/** The owner of a database can set its search_path, so the query sets its own. */
const relationsWith = (hasRows: string): string => `
  SET search_path = pg_catalog; SET lock_timeout = 100; SET statement_timeout = ${TIME_LIMIT}; SET jit = off;
  SELECT * FROM (
    SELECT what, name, (count(*) OVER (PARTITION BY what))::int AS count,
           row_number() OVER (PARTITION BY what ORDER BY name) AS place
    FROM (
      SELECT concat_ws('.', current_database(), nspname, relname) AS name, CASE
        WHEN relpersistence = 'u' AND relkind = 'r' THEN CASE WHEN ${hasRows} THEN 'tables' END
        WHEN relpersistence = 'u' AND relkind = 'S' THEN CASE WHEN NOT EXISTS (${OF_UNLOGGED_TABLE}) THEN 'sequences' END
        WHEN relpersistence = 'p' AND relkind IN ('r', 'm') THEN CASE WHEN ${MANY_CHANGES} <=
          GREATEST(pg_stat_get_dead_tuples(c.oid), pg_stat_get_mod_since_analyze(c.oid)) THEN 'unvacuumed' END
      END AS what
      FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace OFFSET 0) AS relations
    WHERE what IS NOT NULL) AS found
  WHERE place <= ${MOST_NAMES}`;

const LOCK_NOT_AVAILABLE = '55P03';

/**
 * Looks in every database for what no standby has. Reads only the catalog, the statistics and the sizes of files. After
 * an abort, the remaining databases count as skipped.
 */
export async function unloggedTables(options: PostgresOptions, signal: AbortSignal): Promise<UnloggedTables> {
  const rows = await withConnection(options, TIME_LIMIT, signal, (connection) => connection.query(DATABASES));
  const waiting = rows.map(({ datname }) => textOf(datname));
  const found: Row[] = [];
  const skipped: string[] = [];
  const look = async (database: string): Promise<void> => {
    const relations = await withConnection({ ...options, database }, TIME_LIMIT, signal, (connection) =>
      connection.query(relationsWith('pg_relation_size(c.oid) > 0')).catch((error: unknown) => {
        // The size of a locked table cannot be read. Name all tables, rather than none.
        if (sqlState(error) === LOCK_NOT_AVAILABLE) return connection.query(relationsWith('true'));
        throw error;
      }),
    );
    found.push(...relations);
  };
  const work = async (): Promise<void> => {
    while (!signal.aborted) {
      const database = waiting.shift();
      if (database === undefined) return;
      await look(database).catch(() => skipped.push(database));
    }
  };
  await Promise.all(Array.from({ length: CONNECTIONS }, work));
  const [sequences, unvacuumed] = [sumUp(found, 'sequences'), sumUp(found, 'unvacuumed')];
  return {
    ...sumUp(found, 'tables'),
    skipped: [...skipped, ...waiting].sort().slice(0, 10_000),
    ...(sequences.count > 0 && { sequences }),
    ...(unvacuumed.count > 0 && { unvacuumed }),
  };
}

function sumUp(found: readonly Row[], kind: string): SomeRelations {
  const rows = found.filter(({ what }) => what === kind);
  return {
    names: rows
      .map(({ name }) => textOf(name))
      .sort()
      .slice(0, MOST_NAMES),
    // Each row has the count of its database.
    count: rows.reduce((sum, { place, count }) => sum + (Number(place) === 1 ? Number(count) : 0), 0),
  };
}

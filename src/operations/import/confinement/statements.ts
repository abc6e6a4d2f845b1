import { randomBytes } from 'node:crypto';
import { type ImportServer, literal, OWN, WORKER } from '../servers.js';

/** Runs statements of a superuser's session as the role of worker.ts. SET ROLE would not do: a function can undo that. */

/**
 * For statements that commit. REFRESH is a security-restricted operation of the view's owner. It forbids another role and
 * work that is deferred to the commit, and takes back each change of a setting.
 */
export function asWorker(sql: string): string {
  // Indexes are built side by side.
  const name = `${OWN}.confined_${randomBytes(8).toString('hex')}`;
  const body = literal(`BEGIN EXECUTE ${literal(sql)}; RETURN true; END`);
  return `CREATE FUNCTION ${name}() RETURNS bool LANGUAGE plpgsql AS ${body}; GRANT EXECUTE ON FUNCTION ${name} TO ${WORKER};
    CREATE MATERIALIZED VIEW ${name} AS SELECT ${name}() WITH NO DATA; ALTER MATERIALIZED VIEW ${name} OWNER TO ${WORKER};
    REFRESH MATERIALIZED VIEW ${name}; DROP FUNCTION ${name} CASCADE`;
}

/**
 * For queries. SECURITY DEFINER forbids another role, and the rollback undoes all else. So it leaves the catalogs unchanged.
 * @param type of the query's rows
 * @param use makes the statement that reads them from the call of a function
 */
export const readingAsWorker = (query: string, type: string, use: (call: string) => string): string =>
  `SET LOCAL check_function_bodies = off;
   CREATE FUNCTION pg_temp.confined() RETURNS SETOF ${type} LANGUAGE sql SECURITY DEFINER AS ${literal(query)};
   ALTER FUNCTION pg_temp.confined() OWNER TO ${WORKER}; SET LOCAL transaction_read_only = on;
   ${use('pg_temp.confined()')}; ROLLBACK`;

/** For each query of an imported table, on either side. Its columns must be texts. For the source, see exposure.ts. */
export function readTable<R>(server: ImportServer, database: string, query: string): Promise<readonly R[]> {
  if (server.side === 'source') return server.rows(database, query);
  const rows = `SELECT to_json(found.*) FROM (${query}) found`;
  return server.list(
    database,
    readingAsWorker(rows, 'json', (call) => `SELECT ${call}`),
  );
}

export const hasRows = async (server: ImportServer, database: string, table: string): Promise<boolean> =>
  (await readTable(server, database, `SELECT FROM ONLY ${table} LIMIT 1`)).length > 0;

import { randomBytes } from 'node:crypto';
import { type ImportServer, literal, OWN, WORKER } from '../servers.js';
import { executing, isSuperuser, PRIVILEGED_ROLES } from './worker.js';

/** Runs statements of a superuser's session as a role without privileges. SET ROLE would not do: a function can undo that. */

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

/** The call that returns the rows of `confinedQuery`. */
export const CONFINED_ROWS = 'pg_temp.confined()';

/** Creates a role for one transaction. So the source keeps nothing of it, and no other session sees it. */
function readerOf(table: string, role: string): string {
  const row = `pg_class WHERE oid = ${literal(table)}::regclass`;
  const lacks = (kind: string, object: string, privilege: string): string =>
    `FROM ${row} AND NOT has_${kind}_privilege('${role}', ${object}, '${privilege}')`;
  const grants = [
    `SELECT format('GRANT %s TO ${role}', CASE WHEN relowner IN ${PRIVILEGED_ROLES} OR pg_get_userbyid(relowner) ~ '^pg_'
       THEN 'pg_read_all_data' ELSE relowner::regrole::text END) FROM ${row}`,
    `SELECT format('GRANT USAGE ON SCHEMA %s TO ${role}', relnamespace::regnamespace) ${lacks('schema', 'relnamespace', 'USAGE')}
     UNION ALL SELECT format('GRANT SELECT ON %s TO ${role}', oid::regclass) ${lacks('table', 'oid', 'SELECT')}`,
  ];
  return `SET LOCAL session_replication_role = replica; CREATE ROLE ${role} BYPASSRLS; ${grants.map(executing).join(';')};`;
}

/**
 * Begins a transaction that must not commit. SECURITY DEFINER forbids another role, and the rollback undoes all else.
 * @param type of the rows that `query` reads from `table`
 */
export function confinedQuery({ side }: ImportServer, table: string, query: string, type: string): string {
  const role = side === 'cluster' ? WORKER : `${OWN}_${randomBytes(8).toString('hex')}`;
  return `${side === 'cluster' ? '' : readerOf(table, role)} SET LOCAL check_function_bodies = off;
    CREATE FUNCTION ${CONFINED_ROWS} RETURNS SETOF ${type} LANGUAGE sql SECURITY DEFINER AS ${literal(query)};
    ALTER FUNCTION ${CONFINED_ROWS} OWNER TO ${role}; SET LOCAL transaction_read_only = on`;
}

/** For each query of an imported table, on either side. Its columns must be texts. */
export async function readTable<R>(
  server: ImportServer,
  database: string,
  table: string,
  query: string,
): Promise<readonly R[]> {
  if (!(await isSuperuser(server, database))) return server.rows(database, query);
  const rows = `SELECT to_json(found.*) FROM (${query}) found`;
  return server.list(
    database,
    `${confinedQuery(server, table, rows, 'json')}; SELECT ${CONFINED_ROWS}; ROLLBACK`,
  );
}

export const hasRows = async (server: ImportServer, database: string, table: string): Promise<boolean> =>
  (await readTable(server, database, table, `SELECT FROM ONLY ${table} LIMIT 1`)).length > 0;

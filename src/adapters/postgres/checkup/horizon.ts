import { holderKinds, type HorizonHolder, type IdAge, type Supply } from '../../../domain/checks/checkup.js';
import { textOf, type Connection } from '../client/connection.js';
import { clientIn } from '../client/inspect.js';

/** PostgreSQL ignores a database whose DROP was interrupted. Its connection limit is -2. */
const oldest = (age: string): string => `
  SELECT datname::text, ${age} AS age FROM pg_database WHERE datconnlimit <> -2 ORDER BY 2 DESC, NOT datallowconn, 1 LIMIT 1`;

const AGES = `
  SELECT 'transaction' AS of, * FROM (${oldest('age(datfrozenxid)')}) t
  UNION ALL SELECT 'multixact', * FROM (${oldest('mxid_age(datminmxid)')}) m`;

const WRAPAROUND = 2 ** 31 - 1;

export async function idAges(connection: Connection, version: number): Promise<readonly IdAge[]> {
  const reserve =
    version >= 140_000 ? { transaction: 3e6, multixact: 3e6 } : { transaction: 1e6, multixact: 100 };
  return (await connection.query(AGES)).map((row) => {
    const of = row['of'] === 'multixact' ? 'multixact' : 'transaction';
    return {
      of,
      database: textOf(row['datname']),
      age: Number(row['age']),
      stopAge: WRAPAROUND - reserve[of],
    };
  });
}

/** The number of a multixact's first member is in pg_multixact/offsets. Each file there has 32 pages of 4-byte entries. */
const MEMBERS = `
  SELECT datname::text, next_multi_offset::text AS next,
         encode(pg_read_binary_file('pg_multixact/offsets/' || lpad(upper(to_hex(oldest / per_file)), 4, '0'),
                                    oldest % per_file * 4, 4, true), 'hex') AS first
  FROM (SELECT datname, datminmxid, datminmxid::text::int8 AS oldest, current_setting('block_size')::int * 8 AS per_file
        FROM pg_database WHERE datconnlimit <> -2 ORDER BY mxid_age(datminmxid) DESC, NOT datallowconn, 1 LIMIT 1) AS d,
       pg_control_checkpoint()
  WHERE mxid_age(datminmxid) > mxid_age(next_multixact_id)`;

const MOST_MEMBERS = 2 ** 32;

/** The members of all multixacts, as of the last checkpoint. PostgreSQL 19 has no such limit. Needs a superuser. */
export async function multixactMembers(connection: Connection, version: number): Promise<readonly Supply[]> {
  const [row] = version < 190_000 ? await connection.query(MEMBERS) : [];
  const bytes = Uint8Array.from(Buffer.from(textOf(row?.['first']), 'hex'));
  const [first = 0] = bytes.length === 4 ? new Uint32Array(bytes.buffer) : [];
  // No multixact begins at 0: this entry is not written yet.
  if (row === undefined || first === 0) return [];
  const used = (Number(row['next']) - first + MOST_MEMBERS) % MOST_MEMBERS;
  return [{ of: 'multixact-members', place: textOf(row['datname']), used, limit: MOST_MEMBERS }];
}

/**
 * Every snapshot is as old as the oldest open transaction, so among equals that transaction comes first. The snapshot
 * of a VACUUM holds nothing back. A temporary slot ends with its session.
 */
const HOLDERS = `
  SELECT * FROM (
    SELECT CASE WHEN age(backend_xid) >= xmin_age THEN 'writer'
                WHEN backend_type = 'walsender' AND datname IS NULL THEN 'feedback' ELSE 'reader' END AS kind,
           pid, '' AS gid, usename::text, datname::text, application_name, host(client_addr) AS address, xmin_age,
           xact_start AS since
    FROM pg_stat_activity, LATERAL (
      SELECT GREATEST(age(backend_xid), age(backend_xmin), max(age(s.xmin)), max(age(catalog_xmin))) AS xmin_age
      FROM pg_replication_slots s WHERE temporary AND active_pid = pid) AS held
    WHERE pid <> pg_backend_pid() AND backend_type NOT IN ('autovacuum worker', 'parallel worker')
      AND pid NOT IN (SELECT pid FROM pg_stat_get_progress_info('VACUUM'))
    UNION ALL
    SELECT 'prepared', 0, gid, owner::text, database::text, '', '', age(transaction), prepared FROM pg_prepared_xacts
  ) AS holders
  WHERE xmin_age > 0 ORDER BY xmin_age DESC, kind IN ('reader', 'feedback'), since LIMIT 5`;

export async function horizonHolders(connection: Connection): Promise<readonly HorizonHolder[]> {
  return (await connection.query(HOLDERS)).map((row) => ({
    kind: holderKinds.find((kind) => kind === row['kind']) ?? 'reader',
    pid: Number(row['pid']),
    gid: textOf(row['gid']),
    ...clientIn(row),
    xminAge: Number(row['xmin_age']),
  }));
}

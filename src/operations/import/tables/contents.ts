import { PgcmError } from '../../../domain/errors.js';
import { literal, onBoth, type Flow, type ImportServer, COPY_AGAIN } from '../servers.js';
import { readTable } from '../confinement/statements.js';
import { drain } from '../stream.js';
import { TABLES } from '../schema/catalog.js';
import { type ImportTask, persisting } from '../task.js';

/**
 * Compares all rows while clients write, without a lock or a long snapshot. A row that was once equal on both sides is
 * proven, because replication carries each later change. The few rows that never stand still are left for the pause.
 */

export interface ComparedTable {
  readonly name: string;
  readonly columns: string;
  /** A SET list with the inputs of its generated columns, or null. Only an update of those computes them again. */
  readonly regenerating: string | null;
  /** Empty if the table has no key that PostgreSQL's own operators can search. */
  readonly key: readonly { readonly name: string; readonly type: string }[];
  /**
   * Without a key, the rows are compared in this many groups, by their hash. Then a busy log needs no pause to be proven.
   * An update would move a missing row into a group that is proven already, so a table with updates is one group.
   */
  readonly groups: number;
  readonly pages: number;
  readonly rows: number;
}

export interface Unproven {
  readonly table: ComparedTable;
  /** Each is a JSON array of texts, or the number of a group. */
  readonly keys: readonly string[];
}

const RANGE_ROWS = 20_000;
const ROUNDS = 4;

const LIST = `
  SELECT oid::regclass::text AS name, relpages::float8 + 1 AS pages, greatest(reltuples, 1)::float8 AS rows,
    CASE WHEN pg_stat_get_tuples_updated(oid) = 0 AND pg_stat_get_tuples_inserted(oid) > ${RANGE_ROWS} THEN 16384 ELSE 1 END AS groups,
    (SELECT coalesce(string_agg(quote_ident(attname), ','), '') FROM pg_attribute
     WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped) AS columns,
    (SELECT string_agg(DISTINCT format('%1$I = %1$I', a.attname), ', ') FROM pg_attrdef
       JOIN pg_attribute g ON (g.attrelid, g.attnum, g.attgenerated) = (adrelid, adnum, 's')
       JOIN pg_attribute a ON a.attrelid = adrelid AND a.attidentity <> 'a' AND strpos(adbin::text, ':varattno ' || a.attnum || ' ') > 0
     WHERE adrelid = c.oid) AS regenerating,
    (SELECT coalesce(json_agg(json_build_object('name', quote_ident(attname), 'type', format_type(atttypid, atttypmod)) ORDER BY n), '[]')
     FROM (SELECT * FROM pg_index WHERE indrelid = c.oid AND (indisprimary OR indisreplident)
           AND 16384 > ALL (indclass::oid[]) ORDER BY indisprimary DESC LIMIT 1) i,
       unnest(indkey::int2[]) WITH ORDINALITY k (number, n), pg_attribute
     WHERE n <= indnkeyatts AND attrelid = c.oid AND attnum = number) AS key
  FROM ${TABLES} c ORDER BY 1`;

export const comparedTables = ({ database, from }: Flow): Promise<readonly ComparedTable[]> =>
  from.rows(database, LIST);

/** One sum for all rows. */
export const wholeOf = (table: ComparedTable): Unproven => ({
  table: { ...table, key: [], groups: 1 },
  keys: ['0'],
});

const hashOf = ({ columns }: ComparedTable): string =>
  `hashtextextended(ROW(${columns})::text COLLATE "C", 0)`;
const keyColumns = ({ key }: ComparedTable): string => key.map(({ name }) => name).join();
const keyText = ({ key }: ComparedTable): string =>
  `json_build_array(${key.map(({ name }) => `${name}::text`).join()})::text`;

function keyValue({ key }: ComparedTable, text: string): string {
  const values = JSON.parse(text) as readonly string[];
  return `(${key.map(({ type }, at) => `${literal(values[at] ?? '')}::${type}`).join()})`;
}

/** `version` changes with each write, even if that restores an earlier value. */
type Rows = ReadonlyMap<string, { readonly hash: string; readonly version: string }>;

async function rowsOf(
  server: ImportServer,
  database: string,
  table: ComparedTable,
  where: string,
): Promise<Rows> {
  const most = 10 * RANGE_ROWS;
  const rest = `xmin::text AS version FROM ONLY ${table.name} WHERE ${where}`;
  const sql =
    table.key.length === 0
      ? `SELECT (hash & ${table.groups - 1})::text AS key, sum(hash)::text AS hash, sum(version::int8)::text AS version
         FROM (SELECT ${hashOf(table)} AS hash, ${rest} OFFSET 0) t GROUP BY t.hash & ${table.groups - 1}`
      : `SELECT ${keyText(table)} AS key, ${hashOf(table)}::text AS hash, ${rest} LIMIT ${most}`;
  const rows = await readTable<{ key: string; hash: string; version: string }>(
    server,
    database,
    table.name,
    sql,
  );
  if (rows.length < most) return new Map(rows.map((row) => [row.key, row]));
  const text = `${table.name} has far more rows than expected on ${server.title}. If a bulk change is running, try again after it`;
  throw new PgcmError('refused', `database ${database}: ${text}`);
}

function among({ table, keys }: Unproven): string {
  if (table.key.length === 0) return 'true';
  return `(${keyColumns(table)}) IN (VALUES ${keys.map((key) => keyValue(table, key)).join()})`;
}

const differing = (one: Rows, other: Rows): readonly string[] =>
  [...new Set([...one.keys(), ...other.keys()])].filter((key) => one.get(key)?.hash !== other.get(key)?.hash);

export class RowsDiffer extends PgcmError {
  readonly table: string;

  /** The message has no keys, because application hosts can read it. */
  constructor({ database, from, to }: Flow, { table, keys }: Unproven) {
    const extent = table.key.length === 0 ? '' : `, in at least ${keys.length} of its rows`;
    const remedy =
      to.side === 'cluster'
        ? COPY_AGAIN
        : `Save its rows on ${to.title}, which may be the right ones. Then correct it there`;
    // Each side computes such a column, so no copy brings a value that an earlier function or setting has produced.
    const stale =
      table.regenerating === null
        ? ''
        : `. If it still differs, a generated column has outdated values. Then run on ${from.title}: UPDATE ${table.name} SET ${table.regenerating}`;
    super(
      'refused',
      `database ${database}: the table ${table.name} differs between ${from.title} and ${to.title}${extent}. ${remedy}${stale}`,
    );
    this.table = table.name;
  }
}

const differingNow = async (flow: Flow, table: ComparedTable, where: string): Promise<readonly string[]> =>
  differing(...(await onBoth(flow, (server) => rowsOf(server, flow.database, table, where))));

const stillIn = (keys: readonly string[], found: readonly string[]): readonly string[] => {
  const known = new Set(found);
  return keys.filter((key) => known.has(key));
};

/**
 * Looks at rows again. One that differs twice, with no write in between, is wrong.
 * @returns the keys that have changed each time
 */
export async function narrow(
  flow: Flow,
  { table, keys }: Unproven,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const { database, from } = flow;
  let left = keys;
  let before = new Set<string>();
  for (let round = 0; round < ROUNDS && left.length > 0; round += 1) {
    const where = among({ table, keys: left });
    const sent = await rowsOf(from, database, table, where);
    await drain(flow, signal);
    // A long scan sees the same rows on both sides only if both begin together.
    const [later, arrived] = await onBoth(flow, (server) => rowsOf(server, database, table, where));
    const stateOf = (key: string): string =>
      JSON.stringify([sent.get(key), arrived.get(key), later.get(key)]);
    left = stillIn(stillIn(left, differing(sent, arrived)), differing(later, arrived));
    const wrong = left.filter((key) => before.has(stateOf(key)));
    if (wrong.length > 0) throw new RowsDiffer(flow, { table, keys: wrong });
    before = new Set(left.map(stateOf));
  }
  return left;
}

const valueOn = async (
  server: ImportServer,
  database: string,
  table: ComparedTable,
  sql: string,
): Promise<string | undefined> =>
  (await readTable<{ value: string | null }>(server, database, table.name, sql))[0]?.value ?? undefined;

/** Conditions that together cover every possible key. */
async function* rangesOf(
  task: ImportTask,
  { database, from }: Flow,
  table: ComparedTable,
): AsyncGenerator<string> {
  const columns = keyColumns(table);
  let after = 'true';
  while (columns !== '') {
    const sql = `SELECT ${keyText(table)} AS value FROM (SELECT ${columns} FROM ONLY ${table.name} WHERE ${after}
      ORDER BY ${columns} OFFSET ${RANGE_ROWS - 1} LIMIT 1) last`;
    const last = await persisting(task, () => valueOn(from, database, table, sql));
    if (last === undefined) break;
    yield `${after} AND (${columns}) <= ${keyValue(table, last)}`;
    after = `(${columns}) > ${keyValue(table, last)}`;
  }
  yield after;
}

async function compareRange(
  flow: Flow,
  table: ComparedTable,
  range: string,
  signal: AbortSignal,
): Promise<readonly string[]> {
  if (table.key.length > 0) {
    const sum = `SELECT sum(${hashOf(table)})::text AS value FROM ONLY ${table.name} WHERE ${range}`;
    const [sent, arrived] = await onBoth(flow, (server) => valueOn(server, flow.database, table, sum));
    if (sent === arrived) return [];
  }
  return narrow(flow, { table, keys: await differingNow(flow, table, range) }, signal);
}

/**
 * An interruption costs only the current range of keys.
 * @returns the keys that `requireEqual` must still compare
 * @throws RowsDiffer
 */
export async function compareTable(
  task: ImportTask,
  flow: Flow,
  table: ComparedTable,
  onProgress: (share: number) => Promise<void>,
): Promise<readonly string[]> {
  const restless: (readonly string[])[] = [];
  for await (const range of rangesOf(task, flow, table)) {
    await onProgress(Math.min(1, (restless.length * RANGE_ROWS) / table.rows));
    restless.push(await persisting(task, () => compareRange(flow, table, range, task.signal)));
  }
  return restless.flat();
}

/** Call this while nobody writes, and all changes have arrived. @throws RowsDiffer */
export async function requireEqual(flow: Flow, unproven: readonly Unproven[]): Promise<void> {
  for (const one of unproven) {
    const keys = await differingNow(flow, one.table, among(one));
    if (keys.length > 0) throw new RowsDiffer(flow, { ...one, keys });
  }
}

import { PgcmError } from '../../domain/errors.js';
import { TABLES } from './schema.js';
import { literal, onBoth, type Flow, type ImportServer } from './servers.js';
import { drain } from './stream.js';

/**
 * Compares all rows while clients write, without a lock or a long snapshot. A row that was once equal on both sides is
 * proven, because replication carries each later change. The few rows that never stand still are left for the pause.
 */

interface Table {
  readonly name: string;
  readonly columns: string;
  /** Empty if the table has no key that PostgreSQL's own operators can search. It is then compared as a whole. */
  readonly key: readonly { readonly name: string; readonly type: string }[];
  readonly pages: number;
  readonly rows: number;
}

export interface Unproven {
  readonly table: Table;
  /** Each is a JSON array of texts. */
  readonly keys: readonly string[];
}

const LIST = `
  SELECT oid::regclass::text AS name, relpages::float8 + 1 AS pages, greatest(reltuples, 1)::float8 AS rows,
    (SELECT coalesce(string_agg(quote_ident(attname), ','), '') FROM pg_attribute
     WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped) AS columns,
    (SELECT coalesce(json_agg(json_build_object('name', quote_ident(attname), 'type', format_type(atttypid, atttypmod)) ORDER BY n), '[]')
     FROM (SELECT * FROM pg_index WHERE indrelid = c.oid AND (indisprimary OR indisreplident)
           AND 16384 > ALL (indclass::oid[]) ORDER BY indisprimary DESC LIMIT 1) i,
       unnest(indkey::int2[]) WITH ORDINALITY k (number, n), pg_attribute
     WHERE n <= indnkeyatts AND attrelid = c.oid AND attnum = number) AS key
  FROM ${TABLES} c ORDER BY 1`;

const RANGE_ROWS = 20_000;
const ROUNDS = 4;
const WHOLE = '[]';

const hashOf = ({ columns }: Table): string => `hashtextextended(ROW(${columns})::text COLLATE "C", 0)`;
const keyColumns = ({ key }: Table): string => key.map(({ name }) => name).join();
const keyText = ({ key }: Table): string =>
  `json_build_array(${key.map(({ name }) => `${name}::text`).join()})::text`;

function keyValue({ key }: Table, text: string): string {
  const values = JSON.parse(text) as readonly string[];
  return `(${key.map(({ type }, at) => `${literal(values[at] ?? '')}::${type}`).join()})`;
}

/** `version` changes with each write, even if that restores an earlier value. */
type Rows = ReadonlyMap<string, { readonly hash: string; readonly version: string }>;

async function rowsOf(server: ImportServer, database: string, table: Table, where: string): Promise<Rows> {
  const columns =
    table.key.length === 0
      ? `'${WHOLE}' AS key, sum(${hashOf(table)}) AS hash, sum(xmin::text::int8) AS version`
      : `${keyText(table)} AS key, ${hashOf(table)} AS hash, xmin::text AS version`;
  const most = 10 * RANGE_ROWS;
  const sql = `SELECT ${columns} FROM ONLY ${table.name} WHERE ${where} LIMIT ${most}`;
  const rows = await server.rows<{ key: string; hash: string; version: string }>(database, sql);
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

/** The message has no keys, because application hosts can read it. */
function mismatch({ database, from, to }: Flow, { table, keys }: Unproven): PgcmError {
  const extent = table.key.length === 0 ? '' : `, in at least ${keys.length} of its rows`;
  const anew = to.side === 'cluster' ? ', or run pgcm cancel import, and copy again' : '';
  return new PgcmError(
    'refused',
    `database ${database}: the table ${table.name} differs between ${from.title} and ${to.title}${extent}. Correct it on ${to.title}${anew}`,
  );
}

/** Looks at rows again. One that differs twice, with no write in between, is wrong. */
async function narrow(
  flow: Flow,
  { table, keys }: Unproven,
  signal: AbortSignal,
): Promise<readonly Unproven[]> {
  const { database, from, to } = flow;
  let [left, before] = [keys, new Set<string>()];
  for (let round = 0; round < ROUNDS && left.length > 0; round += 1) {
    const where = among({ table, keys: left });
    const sent = await rowsOf(from, database, table, where);
    await drain(flow, signal);
    const arrived = await rowsOf(to, database, table, where);
    const stateOf = (key: string): string => JSON.stringify([sent.get(key), arrived.get(key)]);
    left = differing(sent, arrived);
    const wrong = left.filter((key) => before.has(stateOf(key)));
    if (wrong.length > 0) throw mismatch(flow, { table, keys: wrong });
    before = new Set(left.map(stateOf));
  }
  return left.length === 0 ? [] : [{ table, keys: left }];
}

/** Conditions that together cover every possible key. */
async function* rangesOf({ database, from }: Flow, table: Table): AsyncGenerator<string> {
  const columns = keyColumns(table);
  let after = 'true';
  while (columns !== '') {
    const last = await from.value(
      database,
      `SELECT ${keyText(table)} FROM (SELECT ${columns} FROM ONLY ${table.name} WHERE ${after}
       ORDER BY ${columns} OFFSET ${RANGE_ROWS - 1} LIMIT 1) last`,
    );
    if (last === undefined) break;
    yield `${after} AND (${columns}) <= ${keyValue(table, last)}`;
    after = `(${columns}) > ${keyValue(table, last)}`;
  }
  yield after;
}

/**
 * @returns what `requireEqual` must still compare
 * @throws PgcmError `refused` if a row differs
 */
export async function compareContents(
  flow: Flow,
  onProgress: (share: number) => Promise<void>,
  signal: AbortSignal,
): Promise<readonly Unproven[]> {
  const { database, from } = flow;
  const tables = await from.rows<Table>(database, LIST);
  const total = tables.reduce((sum, { pages }) => sum + pages, 0);
  const unproven: Unproven[] = [];
  let done = 0;
  for (const table of tables) {
    let rows = 0;
    for await (const range of rangesOf(flow, table)) {
      await onProgress((done + table.pages * Math.min(1, rows / table.rows)) / total);
      rows += RANGE_ROWS;
      const sum = `SELECT sum(${hashOf(table)}) FROM ONLY ${table.name} WHERE ${range}`;
      const [sent, arrived] = await onBoth(flow, (server) => server.value(database, sum));
      if (sent === arrived) continue;
      const keys = differing(...(await onBoth(flow, (server) => rowsOf(server, database, table, range))));
      unproven.push(...(await narrow(flow, { table, keys }, signal)));
    }
    done += table.pages;
  }
  return unproven;
}

/** Call this while nobody writes, and all changes have arrived. */
export async function requireEqual(flow: Flow, unproven: readonly Unproven[]): Promise<void> {
  for (const one of unproven) {
    const keys = differing(
      ...(await onBoth(flow, (server) => rowsOf(server, flow.database, one.table, among(one)))),
    );
    if (keys.length > 0) throw mismatch(flow, { ...one, keys });
  }
}

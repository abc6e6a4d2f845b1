import { escapeIdentifier as ident } from 'pg';
import { asOwners } from '../../adapters/postgres/transfer/as-owner.js';
import {
  columnNames,
  digestOf,
  readRows,
  RowDigest,
  writeRows,
  type RowStore,
} from '../../adapters/postgres/transfer/rows.js';
import type { TransferSession } from '../../adapters/postgres/transfer/session.js';
import { PgcmError } from '../../domain/errors.js';
import { roundedSize } from '../../domain/sizes.js';
import type { OnProgress } from '../../util/tasks/progress.js';
import { requireRoom, sumOf } from './build.js';
import { requireUnpublished } from './bystanders.js';
import {
  encodingOf,
  openCluster,
  requirePrimary,
  schemasBeside,
  unusedName,
  type CopyDestination,
} from './job.js';
import { fullName } from './names.js';
import { familyOf, findTables, relationsOf, type StoredRelation } from './relations.js';
import { resetPrivileges } from './rights.js';
import { endLine, type SalvageHeader, type SalvageReader } from './salvage-file.js';

/**
 * Carries tables from a host with lost commits to the primary, and lists the rows that differ. That host is read-only, and
 * may not log in to the cluster. So the rows travel in a file, and arrive in plain tables.
 */

export interface SalvageOutput {
  write(data: Buffer | string): Promise<void>;
  /** The bytes that it may take. */
  readonly free: number;
}

/** A partitioned table is saved as one. The children of another table have columns of their own, and stay apart. @returns the rows */
export async function saveTables(
  old: TransferSession,
  names: readonly string[],
  output: SalvageOutput,
  onProgress: OnProgress,
): Promise<number> {
  const roots = await findTables(old, names, 'Check the database');
  const family = await relationsOf(old, await familyOf(old, roots));
  const view = family.find(({ kind }) => kind === 'v' || kind === 'm');
  if (view !== undefined)
    throw new PgcmError('refused', `${view.name} is a view. Name the tables that it reads`);
  const tops = family.filter(
    ({ oid, isPartition, kind }) => kind !== 'f' && (roots.includes(oid) || !isPartition),
  );
  const units = await Array.fromAsync(tops, async (table) => {
    const members = table.kind === 'p' ? await familyOf(old, [table.oid]) : [table.oid];
    const leaves = family.filter(({ oid, kind }) => kind === 'r' && members.includes(oid));
    return { table, leaves, bytes: sumOf(leaves.map(({ heapBytes }) => heapBytes)) };
  });
  const total = sumOf(units.map(({ bytes }) => bytes));
  const tooLarge = (bytes: number): PgcmError =>
    new PgcmError(
      'refused',
      `the rows need ${roundedSize(bytes)} or more, but that disk can spare only ${roundedSize(output.free)}. Choose another place for the file`,
    );
  if (total > output.free) throw tooLarge(total);
  const header: SalvageHeader = {
    format: 'pgcm-salvage-1',
    database: (await old.list('SELECT current_database()')).join(),
    encoding: await encodingOf(old),
    tables: units.map(({ table: { schema, local, owner, columns }, bytes }) => ({
      schema,
      local,
      owner,
      bytes,
      columns: [...columns],
    })),
  };
  await output.write(`${JSON.stringify(header)}\n`);
  let [rows, done] = [0, 0];
  for (const { table, leaves } of units) {
    const digest = new RowDigest();
    for (const leaf of leaves)
      for await (const batch of readRows(old, { ...table, name: leaf.name, filter: null }, header.encoding)) {
        digest.add(batch);
        // PostgreSQL compresses long values, so the text can be larger than the table.
        if ((done += batch.length) > output.free) throw tooLarge(done);
        await output.write(batch);
        onProgress('saving the rows', { done, total });
      }
    await output.write(endLine(digest));
    rows += digest.rows;
  }
  return rows;
}

export interface CountedTable {
  readonly name: string;
  readonly rows: number;
}

export interface SalvagedTable {
  readonly name: string;
  /** All rows of the old host. */
  readonly copy: CountedTable;
  /** Undefined if the cluster lacks the table, or one of its columns. */
  readonly differences:
    | {
        /** The rows that only the old host has, and those that only the cluster has. */
        readonly missing: CountedTable;
        readonly extra: CountedTable;
        /** Adds the missing rows to the cluster's table. */
        readonly insert: string;
      }
    | undefined;
}

export interface Salvaged {
  readonly database: string;
  /** The new ones, as SQL. */
  readonly schemas: readonly string[];
  readonly tables: readonly SalvagedTable[];
}

/** Puts the saved tables into new schemas, in one transaction. It changes no table of the cluster. */
export async function loadTables(destination: CopyDestination, file: SalvageReader): Promise<Salvaged> {
  const { database, encoding, tables } = await file.header();
  using cluster = await openCluster(destination, database);
  await requirePrimary(cluster, destination.options.member);
  if (!destination.isForced) await requireUnpublished(cluster, []);
  const total = sumOf(tables.map(({ bytes }) => bytes));
  await requireRoom(destination, cluster, [{ tablespace: '', bytes: total }]);
  const beside = await schemasBeside(
    tables.map(({ schema }) => schema),
    'salvaged',
    cluster,
  );
  const schemas = [...new Set(tables.map(({ schema }) => beside(schema)))];
  const taken = new Set(
    await cluster.list(
      PLAIN_NAMES,
      tables.map(({ local }) => local),
    ),
  );
  return await cluster.atomically(async () => {
    for (const schema of schemas) await cluster.run(`CREATE SCHEMA ${schema}`);
    await forgetDefaults(cluster, 'schema', schemas);
    const salvaged: SalvagedTable[] = [];
    let done = 0;
    for (const saved of tables) {
      const [plain = ''] = await cluster.list(PLAIN_NAMES, [saved.local]);
      const [present] = await relationsOf(
        cluster,
        await cluster.list<number>('SELECT to_regclass($1)::oid', fullName(saved)),
      );
      const inSchema = async (local: string): Promise<string> =>
        (await cluster.list(`SELECT $1 || '.' || quote_ident($2)`, beside(saved.schema), local)).join();
      const [{ owner, isSuperuser } = { owner: '', isSuperuser: true }] = await cluster.rows<{
        owner: string;
        isSuperuser: boolean;
      }>(OWNER, present?.owner ?? saved.owner);
      const copy = {
        name: await inSchema(plain),
        owner,
        columns: await cluster.rows<RowStore['columns'][number]>(
          COLUMNS,
          JSON.stringify(saved.columns),
          isSuperuser && present === undefined,
        ),
      };
      await cluster.run(`GRANT USAGE ON SCHEMA ${beside(saved.schema)} TO ${ident(copy.owner)}`);
      await create(cluster, copy, copy.name);
      const onBytes = (sent: number): void =>
        destination.onProgress('loading the rows', { done: done + sent, total });
      const { rows, bytes } = await writeRows(cluster, copy, { batches: file.rows(), encoding }, onBytes);
      done += bytes;
      const isComparable = copy.columns.every(({ name }) =>
        present?.columns.some((one) => one.name === name),
      );
      const [missing = '', extra = ''] = await Array.fromAsync(['missing', 'extra'], (end) =>
        inSchema(unusedName(plain, end, taken)),
      );
      destination.onProgress('comparing the rows');
      const differences =
        present && isComparable ? await compare(cluster, copy, present, { missing, extra }) : undefined;
      salvaged.push({ name: fullName(saved), copy: { name: copy.name, rows }, differences });
    }
    return { database, schemas, tables: salvaged };
  });
}

const PLAIN_NAMES = 'SELECT (parse_ident(name))[1] FROM unnest($1::text[]) name';
/** This role, or the superuser if it was dropped. */
const OWNER = `SELECT rolname AS owner, rolsuper AS "isSuperuser" FROM pg_roles WHERE rolname IN ($1, current_user) ORDER BY rolname <> $1 LIMIT 1`;

/**
 * PostgreSQL parses what the file says, so that nothing but names and types gets into a statement. A lost type becomes text.
 * With $2, so do all types of users, because the checks of a domain would run as a superuser.
 */
const COLUMNS = `SELECT quote_ident((parse_ident(name))[1]) AS name,
    CASE WHEN to_regtype(type) IS NULL OR $2 AND to_regtype(type)::oid >= 16384 THEN 'text' ELSE type END AS type
  FROM json_to_recordset($1) AS saved (name text, type text)`;

async function create(cluster: TransferSession, { owner, columns }: RowStore, name: string): Promise<void> {
  await cluster.run(`CREATE TABLE ${name} (${columns.map((one) => `${one.name} ${one.type}\n`).join()})`);
  await forgetDefaults(cluster, 'table', [name]);
  await cluster.run(`ALTER TABLE ${name} OWNER TO ${ident(owner)}`);
}

async function forgetDefaults(
  cluster: TransferSession,
  type: string,
  names: readonly string[],
): Promise<void> {
  const parsed = await cluster.list<string[]>('SELECT parse_ident(name) FROM unnest($1::text[]) name', names);
  await resetPrivileges(
    cluster,
    parsed.map((parts) => ({ type, names: parts, args: [] })),
  );
}

/**
 * Compares whole rows, because a sequence may have given out a lost row's key again. Equal rows are counted. Only their
 * hashes are sorted, which takes little space. Each side keeps its types, and is compared as text, since a cast could round or cut.
 */
async function compare(
  cluster: TransferSession,
  copy: RowStore,
  present: StoredRelation,
  names: Readonly<Record<'missing' | 'extra', string>>,
): Promise<SalvagedTable['differences']> {
  const [columns, view] = [columnNames(copy), 'pg_temp.present'];
  const today = copy.columns.flatMap(({ name }) => present.columns.filter((one) => one.name === name));
  // Through a view of the superuser, the owner sees all rows in spite of row security.
  await cluster.run(`CREATE VIEW ${view} AS SELECT ${['tableoid', 'ctid', ...today.map(({ name }) => name)].join()}
    FROM ${present.kind === 'p' ? '' : 'ONLY'} ${present.name}; GRANT SELECT ON ${view} TO ${ident(copy.owner)}`);
  const numbered = (table: string): string => `(SELECT *, row_number() OVER (PARTITION BY hash) AS number
    FROM (SELECT tableoid AS t, ctid AS c, hashtextextended(ROW(${columns})::text COLLATE "C", 0) AS hash FROM ${table}) hashed)`;
  const onlyIn = async (table: string, other: string, name: string): Promise<CountedTable> => {
    await create(cluster, table === view ? { ...copy, columns: today } : copy, name);
    const sql = `INSERT INTO ${name} SELECT ${columns} FROM ${table} WHERE (tableoid, ctid) IN (SELECT t, c FROM ${numbered(table)} a
      WHERE NOT EXISTS (SELECT FROM ${numbered(other)} b WHERE a.hash = b.hash AND a.number = b.number))`;
    await asOwners(cluster, [{ owner: copy.owner, sql }]);
    return {
      name,
      rows: (await digestOf(readRows(cluster, { ...copy, name }, await encodingOf(cluster)))).rows,
    };
  };
  const [missing, extra] = [
    await onlyIn(copy.name, view, names.missing),
    await onlyIn(view, copy.name, names.extra),
  ];
  await cluster.run(`DROP VIEW ${view}`);
  return {
    missing,
    extra,
    insert: `INSERT INTO ${present.name} (${columns}) OVERRIDING SYSTEM VALUE TABLE ${missing.name}`,
  };
}

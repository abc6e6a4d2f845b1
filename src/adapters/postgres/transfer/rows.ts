import { crc32 } from 'node:zlib';
import { escapeIdentifier as ident, escapeLiteral as literal } from 'pg';
import { PgcmError } from '../../../domain/errors.js';
import { asOwners } from './as-owner.js';
import type { TransferSession } from './session.js';

/** Moves rows in the text format of COPY. COPY TO plans no query, so unlike a SELECT it runs no code of the table's owner. */

export interface CopiedColumn {
  /** Both as SQL. */
  readonly name: string;
  readonly type: string;
}

export interface RowStore {
  /** With its schema, as SQL. */
  readonly name: string;
  readonly owner: string;
  /** Without the generated ones. */
  readonly columns: readonly CopiedColumn[];
  /** Only for a table of PostgreSQL or of an extension: a WHERE clause for the rows that count, or ''. */
  readonly filter?: string | null | undefined;
}

const NEWLINE = 10;

/** Sums up rows in any order. */
export class RowDigest {
  rows = 0;
  bytes = 0;
  #sum = 0;

  add(batch: Buffer): void {
    for (let start = 0, end; (end = batch.indexOf(NEWLINE, start)) >= 0; start = end + 1) {
      this.#sum = (this.#sum + crc32(batch.subarray(start, end))) % 2 ** 52;
      this.rows += 1;
    }
    this.bytes += batch.length;
  }

  toString(): string {
    return `${this.rows} ${this.bytes} ${this.#sum}`;
  }
}

export const columnNames = ({ columns }: Pick<RowStore, 'columns'>): string =>
  columns.map(({ name }) => name).join(', ');

const listed = (names: string): string => (names === '' ? '' : `(${names})`);

/** @param encoding that of the database. Without a conversion, even invalid text arrives */
export function readRows(session: TransferSession, table: RowStore, encoding: string): AsyncIterable<Buffer> {
  const what = table.filter
    ? `(SELECT ${columnNames(table)} FROM ONLY ${table.name} ${table.filter})`
    : `${table.name} ${listed(columnNames(table))}`;
  return session.copyOut(`COPY ${what} TO STDOUT (ENCODING ${literal(encoding)})`);
}

export async function digestOf(batches: AsyncIterable<Buffer>): Promise<RowDigest> {
  const digest = new RowDigest();
  for await (const batch of batches) digest.add(batch);
  return digest;
}

/** Whether COPY FROM evaluates no expression: no check, default, partition key, index or domain. $2 are the copied columns. */
const RUNS_NO_CODE = `
  SELECT relkind = 'r' AND relchecks = 0 AND NOT relhasindex AND NOT relhastriggers
    AND NOT EXISTS (SELECT FROM pg_partition_ancestors(c.oid) JOIN pg_partitioned_table ON partrelid = relid WHERE partexprs IS NOT NULL)
    AND NOT EXISTS (SELECT FROM pg_attribute JOIN pg_type t ON t.oid = atttypid LEFT JOIN pg_type e ON e.oid = t.typelem
      WHERE attrelid = c.oid AND attnum > 0
        AND (quote_ident(attname) <> ALL ($2) OR t.oid >= 16384 AND (coalesce(e.typtype, t.typtype) NOT IN ('b', 'e') OR e.typelem <> 0)))
  FROM pg_class c WHERE oid = $1::regclass`;

/** How much waits in a temporary table for the owner's INSERT. */
const STAGED_BYTES = 256 * 1_024 ** 2;

/**
 * Fills a new table, reads it back, and compares.
 * @throws PgcmError `invalid-answer` if the table then has other rows than were sent
 */
export function writeRows(
  session: TransferSession,
  table: RowStore,
  { batches, encoding }: { readonly batches: AsyncIterable<Buffer>; readonly encoding: string },
  onBytes: (sent: number) => void,
): Promise<RowDigest> {
  return session.atomically(async () => {
    const names = table.columns.map(({ name }) => name);
    const isDirect =
      typeof table.filter === 'string' || (await session.list<boolean>(RUNS_NO_CODE, table.name, names))[0];
    const stage = isDirect ? undefined : await stageFor(session, table);
    const into = stage?.name ?? `${table.name} ${listed(columnNames(table))}`;
    const sent = new RowDigest();
    let stored = 0;
    for await (const batch of batches) {
      const copying = session.copyIn(`COPY ${into} FROM STDIN (ENCODING ${literal(encoding)})`, batch);
      sent.add(batch);
      await copying;
      onBytes(sent.bytes);
      if (sent.bytes - stored < STAGED_BYTES) continue;
      await stage?.store();
      stored = sent.bytes;
    }
    if (sent.bytes > stored) await stage?.store();
    const found = await digestOf(readRows(session, table, encoding));
    if (String(found) === String(sent)) return sent;
    throw new PgcmError(
      'invalid-answer',
      `the ${found.rows} rows that arrived in ${table.name} differ from the ${sent.rows} that were sent. Has the type of a column changed since?`,
    );
  });
}

/** No function may run COPY FROM STDIN. So the rows arrive as texts in a temporary table, and the owner inserts them. */
async function stageFor(
  session: TransferSession,
  table: RowStore,
): Promise<{ readonly name: string; store(): Promise<void> }> {
  const { owner, columns } = table;
  const name = `pg_temp.staged_${columns.length}`;
  await session.run(`CREATE TEMP TABLE IF NOT EXISTS ${name} (${columns.map((_, at) => `c${at} text`).join()}) ON COMMIT DROP;
    GRANT SELECT ON ${name} TO ${ident(owner)}`);
  const values = columns.map(({ type }, at) => `c${at}::${type}`).join();
  const sql = `INSERT INTO ${table.name} ${listed(columnNames(table))} OVERRIDING SYSTEM VALUE SELECT ${values} FROM ${name}`;
  return {
    name,
    async store() {
      await asOwners(session, [{ owner, sql }]);
      await session.run(`TRUNCATE ${name}`);
    },
  };
}

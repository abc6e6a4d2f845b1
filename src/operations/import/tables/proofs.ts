import { TABLES } from '../schema/catalog.js';
import { WRITTEN_TIMELINE } from '../../../adapters/postgres/client/connection.js';
import {
  type ComparedTable,
  comparedTables,
  RowsDiffer,
  compareTable,
  type Unproven,
  wholeOf,
  requireEqual,
  narrow,
} from './contents.js';
import { type Flow, onBoth, serversOf, OWN, restoring, literal, some } from '../servers.js';
import type { ImportTask } from '../task.js';
import { StaleComparison } from '../stale.js';
import { swapBetween, withoutTrace, withTraces } from './swaps.js';

/**
 * Remembers which tables were found equal, so that a switch need not compare them again. Replication keeps such a table
 * equal. Whatever else can change its rows voids the proof: a write in the cluster fires a trigger. A rewrite, a rename,
 * an altered column or enum, a function that a generated column may call, a promotion and a new subscription change the stamp.
 */

const STAMPS = `
  SELECT oid::regclass::text AS name, md5(ROW(oid, relfilenode, (SELECT ${WRITTEN_TIMELINE}),
    ARRAY(SELECT xmin::text FROM pg_attribute WHERE attrelid = c.oid ORDER BY attnum),
    (SELECT xmin FROM pg_type WHERE oid = reltype),
    CASE WHEN EXISTS (SELECT FROM pg_attribute WHERE attrelid = c.oid AND attgenerated <> '')
      THEN (SELECT sum(xmin::text::int8) FROM pg_proc WHERE oid >= 16384 AND provolatile = 'i') END,
    ARRAY(SELECT e.xmin::text FROM pg_attribute JOIN pg_enum e ON enumtypid = atttypid WHERE attrelid = c.oid ORDER BY attnum, e.oid),
    ARRAY(SELECT indkey::text FROM pg_index WHERE indrelid = c.oid AND (indisprimary OR indisreplident) ORDER BY 1),
    CASE WHEN $1 THEN ARRAY(SELECT oid::text FROM pg_publication_rel WHERE prrelid = c.oid ORDER BY 1)
      ELSE ARRAY(SELECT xmin::text FROM pg_subscription_rel WHERE srrelid = c.oid ORDER BY 1) END)::text) AS stamp,
    CASE WHEN $1 THEN trace ELSE '' END AS trace
  FROM ${withTraces(TABLES)} c`;

interface TableProof {
  readonly table: ComparedTable;
  /** What to record if the whole table is found equal. */
  readonly stamp: string;
  /** The part of the stamp that swaps.ts reads. */
  readonly trace: string;
  /** Undefined if the table has no proof with this stamp. Otherwise the keys that the proof does not cover. */
  readonly restless: readonly string[] | undefined;
  readonly swap: ReturnType<typeof swapBetween>;
}

async function proofsOf(flow: Flow): Promise<readonly TableProof[]> {
  const { database, from } = flow;
  const stamps = await onBoth(flow, async (server) => {
    const rows = await server.rows<{ name: string; stamp: string; trace: string }>(
      database,
      STAMPS,
      server === from,
    );
    return new Map(rows.map((row) => [row.name, row]));
  });
  const stored = await serversOf(flow).cluster.rows<{ proof: string; restless: string[] }>(
    database,
    `SELECT proof, restless FROM ${OWN}.tables WHERE proof IS NOT NULL`,
  );
  const proofs = new Map(stored.map((row) => [withoutTrace(row.proof), row]));
  return (await comparedTables(flow)).map((table) => {
    const sides = stamps.map((side) => side.get(table.name));
    const trace = sides[0]?.trace ?? '';
    const stamp = sides.map((side) => side?.stamp).join() + trace;
    const found = proofs.get(withoutTrace(stamp));
    const swap = swapBetween(found?.proof ?? stamp, stamp);
    return { table, stamp, trace, restless: swap === 'likely' ? undefined : found?.restless, swap };
  });
}

const pagesOf = (proofs: readonly TableProof[]): number =>
  proofs.reduce((sum, { table }) => sum + table.pages, 0);

const namesOf = (proofs: readonly TableProof[]): string => some(proofs.map(({ table }) => table.name));

/** How much is compared again for a mere doubt. */
interface Allowance {
  readonly tables: number;
  readonly pages: number;
}

/** This takes seconds. */
const WHILE_CLIENTS_WORK: Allowance = { tables: 200, pages: 16_384 };
/** This takes milliseconds. */
const IN_PAUSE: Allowance = { tables: 16, pages: 128 };

/** The sender's count of pages may be old, and leaves out TOAST. */
async function fitInto(
  allowance: Allowance,
  { database, to }: Flow,
  proofs: readonly TableProof[],
): Promise<boolean> {
  if (proofs.length > allowance.tables || pagesOf(proofs) > allowance.pages) return false;
  const sql = 'SELECT sum(pg_table_size(to_regclass(name))) / 8192 FROM unnest($1::text[]) name';
  const names = proofs.map(({ table }) => table.name);
  return Number(await to.value(database, sql, names)) <= allowance.pages;
}

/** If a swap can be neither seen nor ruled out, small tables lose their proofs, and others cause a warning. */
async function cautiousProofs(
  flow: Flow,
  allowance: Allowance,
  warn: ProofOptions['warn'],
): Promise<readonly TableProof[]> {
  const proofs = await proofsOf(flow);
  const unknown = proofs.filter(({ swap }) => swap === 'unknown');
  if (unknown.length === 0) return proofs;
  if (await fitInto(allowance, flow, unknown))
    return proofs.map((proof) => (proof.swap === 'unknown' ? { ...proof, restless: undefined } : proof));
  warn?.(
    `Warning: database ${flow.database}: the schemas of ${namesOf(unknown)} have changed since their comparison, and pgcm takes that for GRANTs. ` +
      `If they have swapped their names for a moment instead, rows may be in the wrong table. In that case, compare these tables with those on ${flow.from.title}, and keep that server until then`,
  );
  return proofs;
}

const WATCHED = `(SELECT tgrelid FROM pg_trigger WHERE tgname = '${OWN}')`;

/** Replication fires no trigger, so these notice only other writers. On the way back, the source is read-only instead. */
export async function watchWrites({ database, to }: Flow, lockTimeout = '0'): Promise<void> {
  if (to.side === 'source') return;
  for (const name of await to.list(
    database,
    `SELECT oid::regclass::text FROM ${TABLES} c WHERE oid NOT IN ${WATCHED}`,
  ))
    await to.rows(
      database,
      restoring(`SET LOCAL lock_timeout = '${lockTimeout}';
        CREATE TRIGGER ${OWN} AFTER INSERT OR UPDATE OR DELETE ON ${name} FOR EACH ROW EXECUTE FUNCTION ${OWN}.void_proof()`),
    );
}

/** Dropping a trigger locks its table, so this must happen before the clients come. */
export async function unwatchWrites({ database, to }: Flow): Promise<void> {
  if (to.side === 'source') return;
  for (const name of await to.list(database, `SELECT tgrelid::regclass::text FROM ${WATCHED} t`))
    await to.rows(database, restoring(`DROP TRIGGER ${OWN} ON ${name}`));
}

interface ProofOptions {
  /** The tables to consider. The default is all. */
  readonly names?: readonly string[];
  readonly warn?: (text: string) => void;
}

/**
 * Compares the tables and rows that have no proof, while the clients work.
 * @returns what differs. The next copy renews those tables.
 */
export async function proveTables(
  task: ImportTask,
  flow: Flow,
  { names, warn }: ProofOptions,
): Promise<readonly RowsDiffer[]> {
  const { database, to } = flow;
  if (to.side === 'cluster')
    await to.rows(
      database,
      `UPDATE ${OWN}.tables SET proof = NULL WHERE relid IN (SELECT oid FROM ${TABLES} c) AND relid NOT IN ${WATCHED}`,
    );
  await watchWrites(flow);
  const proofs = await cautiousProofs(flow, WHILE_CLIENTS_WORK, warn);
  // A proof of release 0.4.0 has no trace yet.
  await serversOf(flow).cluster.rows(
    flow.database,
    `UPDATE ${OWN}.tables SET proof = stamp FROM unnest($1::text[]) stamp WHERE proof = split_part(stamp, ';', 1)`,
    proofs.map(({ stamp }) => stamp),
  );
  const due = proofs.filter(
    ({ table, restless }) => restless?.length !== 0 && (names?.includes(table.name) ?? true),
  );
  const total = pagesOf(due);
  const differences: RowsDiffer[] = [];
  let done = 0;
  for (const { table, stamp, trace, restless } of due) {
    const before = done;
    const onProgress = (share: number): Promise<void> =>
      task.progress(`${database} is compared`, (before + share * table.pages) / total);
    const keysLeft = table.key.length > 0 ? restless : undefined;
    if (keysLeft === undefined) await record(flow, table.name, `proof = ${literal(`comparing${trace}`)}`);
    // Some rows say nothing about a swap, so they leave the trace as it was.
    const proof = keysLeft === undefined ? literal(stamp) : 'proof';
    try {
      const keys =
        keysLeft === undefined
          ? await compareTable(task, flow, table, onProgress)
          : await narrow(flow, { table, keys: keysLeft }, task.signal);
      await record(
        flow,
        table.name,
        `proof = CASE WHEN proof IS NOT NULL THEN ${proof} END, restless = ARRAY[${keys.map(literal).join()}]::text[],
         differs = false, timeline = DEFAULT`,
      );
    } catch (error) {
      if (!(error instanceof RowsDiffer)) throw error;
      await recordDifference(flow, error);
      differences.push(error);
    }
    done += table.pages;
  }
  return differences;
}

const recordDifference = (flow: Flow, { table }: RowsDiffer): Promise<void> =>
  record(flow, table, `proof = NULL, differs = ${flow.to.side === 'cluster'}`);

/** Changes the record of a table or a view. */
export async function record(flow: Flow, name: string, change: string): Promise<void> {
  const relid = `${literal(name)}::regclass`;
  await serversOf(flow).cluster.rows(
    flow.database,
    restoring(
      `INSERT INTO ${OWN}.tables (relid) VALUES (${relid}) ON CONFLICT DO NOTHING; UPDATE ${OWN}.tables SET ${change} WHERE relid = ${relid}`,
    ),
  );
}

/** Clients would wait for seconds while a larger table is compared. */
const MAX_PAUSE_PAGES = 8_192;

const takeLong = (proofs: readonly TableProof[]): boolean => pagesOf(proofs) > MAX_PAUSE_PAGES;

/**
 * What is left to compare in the pause: rows that never stood still, and tables that were just truncated or rewritten.
 * @throws StaleComparison if that would take long
 */
export async function unprovenRows(flow: Flow, warn?: ProofOptions['warn']): Promise<readonly Unproven[]> {
  const stale = (due: readonly TableProof[], cause: string): StaleComparison =>
    new StaleComparison(
      `database ${flow.database}: the comparison of ${namesOf(due)} is out of date after ${cause}`,
    );
  const proofs = await cautiousProofs(flow, IN_PAUSE, warn);
  const swapped = proofs.filter(({ swap }) => swap === 'likely');
  if (takeLong(swapped)) throw stale(swapped, 'changes to several schemas');
  const large = proofs.filter((proof) => proof.restless === undefined && takeLong([proof]));
  if (large.length > 0) throw stale(large, 'an ALTER or a rewrite');
  return proofs.flatMap(({ table, restless }) => {
    if (restless === undefined) return wholeOf(table);
    return restless.length === 0 ? [] : { table, keys: restless };
  });
}

/** Call this while nobody writes, and all changes have arrived. @throws RowsDiffer */
export async function proveRest(flow: Flow, unproven: readonly Unproven[]): Promise<void> {
  try {
    await requireEqual(flow, unproven);
  } catch (error) {
    if (error instanceof RowsDiffer) await recordDifference(flow, error);
    throw error;
  }
}

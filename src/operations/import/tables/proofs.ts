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
import type { SwapDoubts } from './swap-doubts.js';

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
    CASE WHEN $1 AND count(*) OVER twins > 1 THEN concat(';', version, ';', sum(version) OVER twins - version) ELSE '' END AS schemas
  FROM ${TABLES} c JOIN (SELECT oid, xmin::text::int8 FROM pg_namespace) n (relnamespace, version) USING (relnamespace)
  WINDOW twins AS (PARTITION BY relname)`;

/**
 * Two schemas can swap their names for a while, and so receive the rows of each other's tables. That rewrites the rows of
 * both in pg_namespace, while a GRANT on a schema rewrites one. So if other tables have the same name, a stamp ends with the
 * versions of the table's schema and of theirs, and one of the two must stay.
 */
function mayHaveSwapped(proof: string, stamp: string): boolean {
  const [, own, others] = proof.split(';');
  const [, ownNow, othersNow] = stamp.split(';');
  return own !== ownNow && others !== othersNow;
}

const withoutSchemas = (stamp: string): string => stamp.replace(/;.*/, '');

interface TableProof {
  readonly table: ComparedTable;
  readonly stamp: string;
  /** Undefined if the table has no proof with this stamp. Otherwise the keys that the proof does not cover. */
  readonly restless: readonly string[] | undefined;
  /** Its proof is void only because schemas may have swapped their names. */
  readonly isDoubtful: boolean;
}

async function proofsOf(flow: Flow, doubts: SwapDoubts | undefined): Promise<readonly TableProof[]> {
  const { database, from } = flow;
  const stamps = await onBoth(flow, async (server) => {
    const rows = await server.rows<{ name: string; stamp: string; schemas: string }>(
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
  const proofs = new Map(stored.map((row) => [withoutSchemas(row.proof), row]));
  const all = (await comparedTables(flow)).map((table) => {
    const sides = stamps.map((side) => side.get(table.name));
    const stamp = sides.map((side) => side?.stamp).join() + (sides[0]?.schemas ?? '');
    const found = proofs.get(withoutSchemas(stamp));
    return { table, stamp, found, isDoubtful: found !== undefined && mayHaveSwapped(found.proof, stamp) };
  });
  const doubtful = all.filter(({ isDoubtful }) => isDoubtful).map(({ table }) => table);
  const waived = await doubts?.waive(flow, doubtful);
  return all.map(({ table, stamp, found, isDoubtful }) =>
    // With the stored stamp, the next command has the doubt again.
    found !== undefined && waived?.has(table) === true
      ? { table, stamp: found.proof, restless: found.restless, isDoubtful: false }
      : { table, stamp, restless: isDoubtful ? undefined : found?.restless, isDoubtful },
  );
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

/**
 * Compares the tables and rows that have no proof, while the clients work.
 * @param names the tables to consider. The default is all.
 * @returns what differs. The next copy renews those tables.
 */
export async function proveTables(
  task: ImportTask,
  flow: Flow,
  { names, doubts }: { readonly names?: readonly string[]; readonly doubts?: SwapDoubts },
): Promise<readonly RowsDiffer[]> {
  const { database, to } = flow;
  if (to.side === 'cluster')
    await to.rows(
      database,
      `UPDATE ${OWN}.tables SET proof = NULL WHERE relid IN (SELECT oid FROM ${TABLES} c) AND relid NOT IN ${WATCHED}`,
    );
  await watchWrites(flow);
  const due = (await proofsOf(flow, doubts)).filter(
    ({ table, restless }) => restless?.length !== 0 && (names?.includes(table.name) ?? true),
  );
  const total = due.reduce((sum, { table }) => sum + table.pages, 0);
  const differences: RowsDiffer[] = [];
  let done = 0;
  for (const { table, stamp, restless } of due) {
    const before = done;
    const onProgress = (share: number): Promise<void> =>
      task.progress(`${database} is compared`, (before + share * table.pages) / total);
    const keysLeft = table.key.length > 0 ? restless : undefined;
    if (keysLeft === undefined) await record(flow, table.name, `proof = 'comparing'`);
    try {
      const keys =
        keysLeft === undefined
          ? await compareTable(task, flow, table, onProgress)
          : await narrow(flow, { table, keys: keysLeft }, task.signal);
      await record(
        flow,
        table.name,
        `proof = CASE WHEN proof IS NOT NULL THEN ${literal(stamp)} END, restless = ARRAY[${keys.map(literal).join()}]::text[],
         differs = false, timeline = DEFAULT`,
      );
    } catch (error) {
      if (!(error instanceof RowsDiffer)) throw error;
      await recordDifference(flow, error);
      differences.push(error);
    }
    done += table.pages;
  }
  // Not sooner: after a lost connection, the namesakes of the first table would count as compared.
  if (differences.length === 0)
    for (const { table, isDoubtful } of due) if (isDoubtful) doubts?.refute(flow, table);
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

const takeLong = (proofs: readonly TableProof[]): boolean =>
  proofs.reduce((sum, { table }) => sum + table.pages, 0) > MAX_PAUSE_PAGES;

const namesOf = (proofs: readonly TableProof[]): string => some(proofs.map(({ table }) => table.name));

/**
 * What is left to compare in the pause: rows that never stood still, and tables that were just truncated or rewritten.
 * @throws StaleComparison if that would take long
 */
export async function unprovenRows(flow: Flow, doubts?: SwapDoubts): Promise<readonly Unproven[]> {
  const stale = (due: readonly TableProof[], cause: string): StaleComparison =>
    new StaleComparison(
      `database ${flow.database}: the comparison of ${namesOf(due)} is out of date after ${cause}`,
    );
  const proofs = await proofsOf(flow, doubts);
  const doubtful = proofs.filter(({ isDoubtful }) => isDoubtful);
  if (takeLong(doubtful)) throw stale(doubtful, 'changes to several schemas');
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

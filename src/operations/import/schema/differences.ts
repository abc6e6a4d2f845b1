import type { ImportServer } from '../servers.js';
import { OWN, type Flow, serversOf, some, COPY_AGAIN } from '../servers.js';
import type { Rehearsed } from './rehearsal.js';
import { type SchemaDifference, differencesOf, objectsOf } from './objects.js';
import { PgcmError } from '../../../domain/errors.js';
import { TABLES } from './catalog.js';
import { subscribedPublications } from '../stream.js';
import { saveAuthority } from '../source/addresses.js';
import type { ImportTask } from '../task.js';
import { type DumpEntry, dumpSchema, keyOf } from './dump.js';
import { type DumpDifference, dumpDifferences } from './dump-differences.js';

/** Logical replication carries no change of the schema, so pgcm compares the two schemas before a switch. */

async function store(cluster: ImportServer, database: string, ids: readonly string[]): Promise<void> {
  await cluster.rows(
    database,
    `INSERT INTO ${OWN}.differences SELECT unnest($1::text[]) EXCEPT SELECT line FROM ${OWN}.differences`,
    ids,
  );
}

const storedIn = async (cluster: ImportServer, database: string): Promise<ReadonlySet<string>> =>
  new Set(await cluster.list(database, `SELECT line FROM ${OWN}.differences`));

/** The differences that a fresh restore of the source's schema has too. They are not caused by a migration. */
const ofRestore = ({ differences, entries, restored }: Rehearsed): readonly string[] =>
  [
    ...differences,
    ...dumpDifferences(entries, restored),
    ...dumpDifferences(withoutTuning(entries), withoutTuning(restored)),
  ].map(({ id }) => id);

const leftByCopy = ({ id }: DumpDifference): string => `left ${id}`;

/** Call this at the end of a copy. For what still differs then, the advice to copy again would never end. */
export async function expectDifferences(
  task: ImportTask,
  database: string,
  rehearsed: Rehearsed,
): Promise<void> {
  const left = dumpDifferences(rehearsed.entries, await dumpSchema(task, task.cluster, database));
  await store(task.cluster, database, [...ofRestore(rehearsed), ...left.map(leftByCopy)]);
}

async function unexplained(
  flow: Flow,
  found: readonly DumpDifference[],
  rehearse?: () => Promise<Rehearsed>,
): Promise<readonly DumpDifference[]> {
  const { cluster } = serversOf(flow);
  const expected = await storedIn(cluster, flow.database);
  const left = found.filter(({ id }) => !expected.has(id));
  if (rehearse === undefined || left.length === 0) return left;
  const rehearsed = await rehearse();
  if (rehearsed.failures.length === 0) await store(cluster, flow.database, ofRestore(rehearsed));
  return unexplained(flow, left);
}

const namesOf = (differences: readonly DumpDifference[]): readonly string[] => [
  ...new Set(differences.map(({ name }) => name)),
];

function requireNone(flow: Flow, changed: readonly DumpDifference[]): void {
  if (changed.length > 0)
    throw refusal(
      flow,
      `the two schemas differ in ${some(namesOf(changed))}`,
      'Make the same change on both sides',
    );
}

/** The restore has changed these objects, and not only the way in which they are printed. */
export const describeChanged = (differences: readonly SchemaDifference[]): readonly string[] =>
  differences
    .filter(({ isPrinted }) => !isPrinted)
    .map(({ name }) => `${name} differs, because a restore does not reproduce it`);

/**
 * @param rehearse explains new differences. It takes too long for the pause.
 * @returns the differences that need the administrator's consent
 * @throws PgcmError `refused` if one side has changed its schema, or if some data is not replicated
 */
export async function requireSameSchema(
  flow: Flow,
  rehearse?: () => Promise<Rehearsed>,
): Promise<readonly string[]> {
  const { database } = flow;
  const { source, cluster } = serversOf(flow);
  await requireReplicated(flow);
  const found = differencesOf(
    ...(await Promise.all([objectsOf(source, database), objectsOf(cluster, database)])),
  );
  requireNone(flow, await unexplained(flow, found, rehearse));
  return describeChanged(found);
}

const TUNING: Readonly<Record<string, RegExp>> = {
  TABLE: /\s*^ALTER .* ALTER COLUMN .* SET (STATISTICS|STORAGE|COMPRESSION) \w+;$/gm,
  AGGREGATE: /,\n {4}(M?SSPACE|PARALLEL) = \w+/g,
};

/** Leaves out what changes no answer. `requireSameSchema` compares the definitions of indexes. */
const withoutTuning = (entries: readonly DumpEntry[]): readonly DumpEntry[] =>
  entries
    .filter(({ type }) => !['COMMENT', 'STATISTICS', 'INDEX'].includes(type))
    .map((entry) => {
      const tuning = TUNING[entry.type];
      return tuning === undefined ? entry : { ...entry, sql: entry.sql.replaceAll(tuning, '') };
    });

/** Like `requireSameSchema`, for all that pg_dump shows. It takes longer, and waits for the locks of a migration. */
export async function requireSameDumps(
  task: ImportTask,
  flow: Flow,
  rehearse?: () => Promise<Rehearsed>,
): Promise<readonly string[]> {
  const { source, cluster } = task;
  const { database } = flow;
  await saveAuthority(task.options.dataDirectory, task.access.source);
  const [theirs, ours] = await Promise.all([
    dumpSchema(task, source, database),
    dumpSchema(task, cluster, database),
  ]);
  // The administrator sets the options that the source hides. See losses.ts.
  const seesAll = (await source.value(database, 'SHOW is_superuser')) === 'on';
  const hidden = theirs.filter(({ type, sql }) => !seesAll && type === 'USER MAPPING' && !sql.endsWith(');'));
  const comparable = ours.map((entry) => hidden.find((one) => keyOf(one) === keyOf(entry)) ?? entry);
  // The way back may be urgent, and no command of pgcm changes the source's schema.
  if (flow.to === source) {
    const relevant = dumpDifferences(withoutTuning(theirs), withoutTuning(comparable));
    const left = await unexplained(flow, relevant, rehearse).catch(() => unexplained(flow, relevant));
    return namesOf(left).map((name) => `the two schemas differ in ${name}`);
  }
  const changed = await unexplained(flow, dumpDifferences(theirs, comparable), rehearse);
  const stored = await storedIn(cluster, database);
  requireNone(
    flow,
    changed.filter((one) => !stored.has(leftByCopy(one))),
  );
  return namesOf(changed).map((name) => `${name} differs, because the import has not reproduced it`);
}

export async function requireReplicated(flow: Flow): Promise<void> {
  const { database, from, to } = flow;
  if (await from.has(database, 'pg_largeobject_metadata'))
    throw new PgcmError(
      'refused',
      `database ${database}: large objects on ${from.title} are not replicated. Move them into bytea columns`,
    );
  const unpublished = await from.list(
    database,
    `SELECT oid::regclass::text FROM ${TABLES} c WHERE oid NOT IN
       (SELECT prrelid FROM pg_publication_rel JOIN pg_publication p ON p.oid = prpubid WHERE pubname = ANY ($1)) ORDER BY 1`,
    await subscribedPublications(flow),
  );
  if (unpublished.length > 0)
    throw refusal(
      flow,
      `these are new on ${from.title}, or have left the import, and are not replicated: ${some(unpublished)}`,
      `Create each table, with a key, on ${to.title} too, and then run on ${from.title}: ALTER PUBLICATION ${OWN} ADD TABLE NAME. See "Repair the way back" in the manual`,
    );
  // A subscription silently discards the changes of a table that it does not know.
  const ignored = await to.list(
    database,
    `SELECT oid::regclass::text FROM ${TABLES} c WHERE oid NOT IN (SELECT srrelid FROM pg_subscription_rel WHERE srsubstate = 'r')`,
  );
  if (ignored.length > 0)
    throw refusal(
      flow,
      `${to.title} does not receive ${some(ignored)}`,
      `Run there: ALTER SUBSCRIPTION ${OWN} REFRESH PUBLICATION`,
    );
}

/** @param byHand the remedy on the way back, where pgcm changes no schema */
function refusal({ database, to }: Flow, text: string, byHand: string): PgcmError {
  return new PgcmError(
    'refused',
    `database ${database}: ${text}. ${to.side === 'cluster' ? COPY_AGAIN : byHand}`,
  );
}

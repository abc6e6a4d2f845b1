import type { ImportServer } from '../servers.js';
import { OWN, type Flow, serversOf, some, COPY_AGAIN } from '../servers.js';
import type { Rehearsed } from './rehearsal.js';
import { type SchemaDifference, differencesOf, objectsOf } from './objects.js';
import { PgcmError } from '../../../domain/errors.js';
import { TABLES } from './catalog.js';
import { subscribedPublications } from '../stream.js';

/** Logical replication carries no change of the schema, so pgcm compares the two schemas before a switch. */

/** Stores the differences that a fresh restore of the source's schema has too. They are not caused by a migration. */
export async function expectDifferences(
  cluster: ImportServer,
  database: string,
  { differences }: Rehearsed,
): Promise<void> {
  await cluster.rows(
    database,
    `INSERT INTO ${OWN}.differences SELECT unnest($1::text[]) EXCEPT SELECT line FROM ${OWN}.differences`,
    differences.map(({ id }) => id),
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
  const unexpected = async (): Promise<readonly string[]> => {
    const expected = new Set(await cluster.list(database, `SELECT line FROM ${OWN}.differences`));
    return found.filter(({ id }) => !expected.has(id)).map(({ name }) => name);
  };
  if (rehearse !== undefined && (await unexpected()).length > 0) {
    const rehearsed = await rehearse();
    if (rehearsed.failures.length === 0) await expectDifferences(cluster, database, rehearsed);
  }
  const changed = await unexpected();
  if (changed.length > 0)
    throw refusal(flow, `the two schemas differ in ${some(changed)}`, 'Make the same change on both sides');
  return describeChanged(found);
}

async function requireReplicated(flow: Flow): Promise<void> {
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
      `these are new on ${from.title}, and not replicated: ${some(unpublished)}`,
      `Create each table, with a key, on ${to.title} too, and then run on ${from.title}: ALTER PUBLICATION ${OWN} ADD TABLE NAME`,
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

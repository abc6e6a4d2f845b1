import { causeOf } from '../../adapters/postgres/client/connection.js';
import type { TransferSession } from '../../adapters/postgres/transfer/session.js';
import { PgcmError } from '../../domain/errors.js';

/** Follows pg_depend from tables to their parts, to what they need, and to what needs them. */

export interface CatalogObject {
  readonly catalog: number;
  readonly oid: number;
}

/** An object by its name, which means the same on another server. */
export interface ObjectName {
  readonly type: string;
  readonly names: readonly string[];
  readonly args: readonly string[];
}

export interface NamedObject extends CatalogObject, ObjectName {
  readonly identity: string;
}

export const PG_CLASS = 1259;
export const PG_NAMESPACE = 2615;

export const keyOfObject = ({ catalog, oid }: CatalogObject): string => `${catalog}/${oid}`;
export const asObjects = (relations: readonly number[]): readonly CatalogObject[] =>
  relations.map((oid) => ({ catalog: PG_CLASS, oid }));

/** The objects of the parameters $1 and $2, which `parametersOf` makes. */
export const GIVEN = '(SELECT * FROM unnest($1::oid[], $2::oid[]) given (catalog, id))';

export const parametersOf = (objects: readonly CatalogObject[]): readonly (readonly number[])[] => [
  objects.map(({ catalog }) => catalog),
  objects.map(({ oid }) => oid),
];

const IS_FOREIGN_KEY = `classid = 'pg_constraint'::regclass AND EXISTS (SELECT FROM pg_constraint WHERE oid = objid AND contype = 'f')`;
const IS_PUBLISHED = `classid::regclass::text ~ '^pg_publication'`;

/** These objects with all that PostgreSQL drops along with them, except for foreign keys and places in publications. */
export const withParts = (
  session: TransferSession,
  objects: readonly CatalogObject[],
): Promise<readonly CatalogObject[]> =>
  session.rows(
    `WITH RECURSIVE parts (catalog, id) AS (${GIVEN}
       UNION SELECT classid, objid FROM pg_depend JOIN parts ON (refclassid, refobjid) = (catalog, id)
       WHERE deptype IN ('a', 'i', 'P') AND NOT (${IS_FOREIGN_KEY} OR ${IS_PUBLISHED}))
     SELECT catalog, id AS oid FROM parts`,
    ...parametersOf(objects),
  );

const named = (objects: string): string => `
  SELECT DISTINCT catalog, id AS oid, a.type, object_names AS names, object_args AS args, (pg_identify_object(catalog, id, part)).identity
  FROM (${objects}) o (catalog, id, part), pg_identify_object_as_address(catalog, id, part) a ORDER BY 3, 6`;

export const namesOf = (
  session: TransferSession,
  objects: readonly CatalogObject[],
): Promise<readonly NamedObject[]> =>
  session.rows(named(`SELECT *, 0 FROM ${GIVEN} g`), ...parametersOf(objects));

/** A sequence does not need the table that owns it. */
const NEEDS = named(`
  SELECT refclassid, refobjid, 0 FROM pg_depend WHERE (classid, objid) IN ${GIVEN} AND (refclassid, refobjid) NOT IN ${GIVEN}
    AND deptype <> 'a' AND (refobjid >= 16384 OR refclassid = ${PG_NAMESPACE})`);

/** A view depends through its rule. */
const DEPENDENTS = named(`
  SELECT CASE WHEN ev_class IS NULL THEN classid ELSE ${PG_CLASS} END, coalesce(ev_class, objid), objsubid FROM pg_depend
    LEFT JOIN pg_rewrite w ON (w.tableoid, w.oid, ev_type) = (classid, objid, '1')
  WHERE (refclassid, refobjid) IN ${GIVEN} AND (classid, objid) NOT IN ${GIVEN} AND refclassid <> ${PG_NAMESPACE}
    AND (deptype = 'n' OR ${IS_PUBLISHED}) AND NOT (${IS_FOREIGN_KEY})`);

/** What refers to these objects, and is none of them. Foreign keys are left out. */
export const dependentsOf = (
  session: TransferSession,
  objects: readonly CatalogObject[],
): Promise<readonly NamedObject[]> => session.rows(DEPENDENTS, ...parametersOf(objects));

/** The SQLSTATEs of an unknown object or schema. */
const UNKNOWN = /^(42|3F)/;

/** Those that this server lacks. Call it outside of a transaction. */
export async function missingIn<T extends ObjectName>(
  session: TransferSession,
  objects: readonly T[],
): Promise<readonly T[]> {
  const missing: T[] = [];
  for (const object of objects)
    await session
      .rows('SELECT pg_get_object_address($1, $2, $3)', object.type, object.names, object.args)
      .catch((error: unknown) => {
        if (!UNKNOWN.test(causeOf(error) ?? '')) throw error;
        missing.push(object);
      });
  return missing;
}

/**
 * Adds what the objects need, and the cluster no longer has: schemas, types, functions, sequences and the like.
 * @throws PgcmError `refused` for another table, an extension or an overload, which only the administrator may add
 */
export async function withMissingNeeds(
  old: TransferSession,
  cluster: TransferSession,
  objects: readonly CatalogObject[],
  added: readonly NamedObject[] = [],
): Promise<{ readonly objects: readonly CatalogObject[]; readonly added: readonly NamedObject[] }> {
  const missing = await missingIn(cluster, await old.rows<NamedObject>(NEEDS, ...parametersOf(objects)));
  if (missing.length === 0) return { objects, added };
  for (const { type, identity, catalog, names } of missing) {
    const gone = `the tables need the ${type} ${identity}, which the cluster no longer has`;
    if (type === 'extension') throw new PgcmError('refused', `${gone}. Create it, and run the command again`);
    if (type === 'table' || type.startsWith('materialized'))
      throw new PgcmError('refused', `${gone}. Name it with another --table`);
    if ((await cluster.rows(NAMESAKES, catalog, names)).length > 0)
      throw new PgcmError(
        'refused',
        `${gone}. It could take over the calls of another one with that name. Create it yourself, and run the command again. To see its definition, use: pgcm restore --into`,
      );
  }
  return withMissingNeeds(old, cluster, await withParts(old, [...objects, ...missing]), [
    ...added,
    ...missing,
  ]);
}

const NAMESAKES = `SELECT FROM (SELECT tableoid, pronamespace, proname FROM pg_proc UNION ALL SELECT tableoid, oprnamespace, oprname FROM pg_operator)
  routines (catalog, schema, name) JOIN pg_namespace n ON n.oid = schema WHERE catalog = $1 AND nspname = ($2::name[])[1] AND name = ($2::name[])[2]`;

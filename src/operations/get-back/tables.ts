import { causeOf } from '../../adapters/postgres/client/connection.js';
import type { LinkedEntry } from '../../adapters/postgres/import/dump-output.js';
import { asOwners, type OwnedStatement } from '../../adapters/postgres/transfer/as-owner.js';
import { readDefinitions } from '../../adapters/postgres/transfer/definitions.js';
import type { TransferSession } from '../../adapters/postgres/transfer/session.js';
import { describeError } from '../../domain/errors.js';
import { retry } from '../../util/time/retry.js';
import { build, sumOf, type Blueprint } from './build.js';
import { requireLockRoom, requireUnpublished } from './bystanders.js';
import { describeKey, dropping, foreignKeysOf, stepsOf, type ForeignKey } from './foreign-keys.js';
import { openCluster, openOld, schemasBeside, type GetBackJob, type Omission, type Returned } from './job.js';
import {
  holdersOf,
  isTableLike,
  movesByItself,
  moving,
  namesOccupiedBy,
  type OccupiedName,
} from './names.js';
import {
  asObjects,
  dependentsOf,
  GIVEN,
  keyOfObject,
  missingIn,
  namesOf,
  parametersOf,
  PG_CLASS,
  PG_NAMESPACE,
  withMissingNeeds,
  withParts,
  type CatalogObject,
  type NamedObject,
} from './objects.js';
import { guardedOf, successionsOf, type Succession } from './present-rights.js';
import {
  addingBounds,
  ancestorsOf,
  attaching,
  viewsOnOthers,
  familyOf,
  findTables,
  linksOf,
  relationsOf,
  type ParentLink,
  type StoredRelation,
} from './relations.js';
import { reviveRoles } from './rights.js';
import { swapFor } from './swap.js';

/**
 * Brings tables into a database of the cluster, in one transaction. The old server first gets the shape that the cluster
 * needs: partitions are detached and tables are moved there. So pg_dump writes the right statements, and none is edited.
 */
export async function getTablesBack(job: GetBackJob, wanted: readonly string[]): Promise<Returned> {
  using old = await openOld(job, job.database);
  using cluster = await openCluster(job, job.database);
  job.onProgress('reading the definitions');
  const roots = await findTables(old, wanted, 'If it was dropped before that time, choose an earlier one');
  const tables = await familyOf(old, roots);
  const before = await relationsOf(old, tables);
  const links = await linksOf(old, tables);
  const outer = links.filter(({ parent }) => !tables.includes(parent));
  const throughParents = (await detach(old, outer)).filter(({ from }) => tables.includes(from));
  const keys = await foreignKeysOf(old, tables);
  const names = await namesOccupiedBy(old, tables);
  const holders = await holdersOf(cluster, names);
  const copied = withRelatives(
    new Set(holders.map(({ table }) => table)),
    links.filter((link) => !outer.includes(link)),
  );
  const copiedNames = names.filter(({ table }) => copied.has(table));
  const aside = await schemasBeside(
    copiedNames.map(({ schema }) => schema),
    'restored',
    cluster,
    old,
  );
  const leaving = await familyOf(
    cluster,
    holders.filter(({ heldAs }) => isTableLike(heldAs)).map(({ oid }) => oid),
  );
  const successions = successionsOf(await guardedOf(old, [...copied]), await guardedOf(cluster, leaving));
  await moveAside(old, copiedNames, aside);

  const parts = await withParts(old, asObjects(tables));
  const { objects, added } = await withMissingNeeds(old, cluster, parts);
  const relations = objects.filter(({ catalog }) => catalog === PG_CLASS).map(({ oid }) => oid);
  // Each table, index and TOAST table takes one. Filling a table as its owner takes more.
  await requireLockRoom(cluster, relations.length + 2 * tables.length);
  const inPlace = before.filter(({ oid, kind }) => kind === 'r' && !copied.has(oid));
  if (!job.isForced)
    await requireUnpublished(
      cluster,
      inPlace.map(({ schema }) => schema),
    );
  const blueprint = await blueprintOf(job, old, parts, objects);
  const lost = await lostWith(
    old,
    cluster,
    objects,
    keys.filter(({ from }) => !tables.includes(from)),
  );
  const own = [...keys.filter(({ from }) => tables.includes(from)), ...throughParents];
  // Added now, a key to a copied table would point to the one that the swap replaces.
  const needsCopy = ({ from, to }: ForeignKey): boolean => copied.has(from) || copied.has(to);
  const keyWaits = (key: ForeignKey): boolean =>
    needsCopy(key) || (throughParents.includes(key) && outer.some(({ child }) => copied.has(child)));
  const linkWaits = ({ child }: ParentLink): boolean =>
    copied.has(child) || own.some((key) => key.from === child && keyWaits(key));
  const [lateKeys, lateLinks] = [own.filter(keyWaits), outer.filter(linkWaits)];
  const movedKeys = (await foreignKeysOf(old, tables)).filter(
    (key) => tables.includes(key.from) && needsCopy(key),
  );
  const { swap, omissions: following } = await swapFor(cluster, {
    ...{ names: copiedNames, holders, leaving, aside, successions, links: lateLinks },
    ...(lateLinks.length === 0
      ? { keys: lateKeys, earlyKeys: [] }
      : { keys: lateKeys.filter((key) => throughParents.includes(key)), earlyKeys: movedKeys }),
  });
  const sideSchemas = new Set(copiedNames.map(({ schema }) => aside(schema)));
  const notes: readonly Omission[] = [
    ...lateKeys
      .filter(({ from }) => !copied.has(from))
      .map((key) => ({ code: 'in-swap', object: describeKey(key) }) as const),
    ...lateLinks
      .filter(({ child }) => !copied.has(child))
      .map((link) => ({ code: 'in-swap', object: describeLink(link) }) as const),
    ...added
      .filter(({ type, identity }) => type !== 'schema' || !sideSchemas.has(identity))
      .map(({ type, identity }) => ({ code: 'added', object: `${type} ${identity}` }) as const),
    ...(await viewsOnOthers(old, relations)).map((object) => ({ code: 'refreshed', object }) as const),
  ];
  const counted = await Array.fromAsync(roots, async (oid) => ({ oid, family: await familyOf(old, [oid]) }));
  const schemas = await namesOf(
    old,
    objects.filter(({ catalog }) => catalog === PG_NAMESPACE),
  );
  const lacksPublic = schemas.some(isPublic);
  const { rows, omissions } = await cluster.atomically(async () => {
    const revived = await reviveRoles(cluster, await old.list(ROLES, ...parametersOf(objects)));
    if (lacksPublic) await cluster.run(PUBLIC_SCHEMA);
    const built = await build(job, old, cluster, blueprint);
    await admitOwners(cluster, successions, aside);
    return { rows: built.rows, omissions: [...revived, ...built.omissions] };
  });
  const nameIn = (all: readonly StoredRelation[], id: number): string =>
    all.find(({ oid }) => oid === id)?.name ?? '';
  const unfinished = await connect(job, cluster, [
    ...own
      .filter((key) => !keyWaits(key))
      .map((key) => ({ object: describeKey(key), steps: Object.values(stepsOf(key)).flat() })),
    ...outer.map((link) => ({
      object: describeLink(link),
      steps: [
        ...(link.bounds === null ? [] : [addingBounds(nameIn(blueprint.relations, link.child), link.bounds)]),
        ...(linkWaits(link) ? [] : [attaching(link).join('; ')]),
      ].map((sql) => ({ owner: link.owner, sql })),
    })),
  ]);
  return {
    database: job.database,
    tables: counted.map(({ oid, family }) => ({
      name: nameIn(before, oid),
      restoredAs: nameIn(blueprint.relations, oid),
      rows: sumOf(family.map((one) => rows.get(one) ?? 0)),
    })),
    rows: sumOf(rows.values()),
    omissions: [...unfinished, ...lost, ...omissions, ...notes, ...following],
    swap,
  };
}

/** pg_dump takes this schema for granted, as initdb makes it. */
const PUBLIC_SCHEMA = `CREATE SCHEMA public AUTHORIZATION pg_database_owner; GRANT USAGE ON SCHEMA public TO PUBLIC;
  COMMENT ON SCHEMA public IS 'standard public schema'`;
const isPublic = ({ type, identity }: NamedObject): boolean => type === 'schema' && identity === 'public';

const ROLES = `SELECT pg_get_userbyid(refobjid) FROM pg_shdepend WHERE refclassid = 'pg_authid'::regclass AND (classid, objid) IN ${GIVEN}
  AND dbid = (SELECT oid FROM pg_database WHERE datname = current_database())`;

/** A parent and its children are only of use together. */
function withRelatives(tables: Set<number>, links: readonly ParentLink[]): ReadonlySet<number> {
  for (const table of tables)
    for (const { child, parent } of links)
      if (child === table || parent === table) tables.add(child).add(parent);
  return tables;
}

const describeLink = ({ childName, parentName }: ParentLink): string =>
  `place of ${childName} below ${parentName}`;

/** A partition that a foreign key points to cannot be detached. @returns the keys that had to go */
async function detach(old: TransferSession, links: readonly ParentLink[]): Promise<readonly ForeignKey[]> {
  const above = await ancestorsOf(old, links);
  const keys = (await foreignKeysOf(old, above)).filter(({ to }) => above.includes(to));
  await asOwners(old, [
    ...keys.map((key) => ({ owner: key.owner, sql: dropping(key) })),
    ...links.map(({ owner, detach: sql }) => ({ owner, sql })),
  ]);
  return keys;
}

async function moveAside(
  old: TransferSession,
  names: readonly OccupiedName[],
  aside: (schema: string) => string,
): Promise<void> {
  for (const schema of new Set(names.map((one) => one.schema)))
    await old.run(`CREATE SCHEMA ${aside(schema)}`);
  for (const name of names.filter(movesByItself)) await old.run(moving(name, aside(name.schema)));
}

/** The copies have the privileges of the past. So only a role that owns all of their tables today may use their schema. */
async function admitOwners(
  cluster: TransferSession,
  successions: readonly Succession[],
  aside: (schema: string) => string,
): Promise<void> {
  for (const [schema, inside] of Map.groupBy(successions, ({ past }) => past.schema)) {
    const [owner, ...others] = new Set(inside.map(({ present }) => present.owner));
    if (others.length === 0) await cluster.run(`GRANT USAGE ON SCHEMA ${aside(schema)} TO ${owner}`);
  }
}

const HAS_PRIVILEGES =
  /^(TABLE|FOREIGN TABLE|(MATERIALIZED )?VIEW|SEQUENCE|TYPE|DOMAIN|FUNCTION|PROCEDURE|AGGREGATE|SCHEMA)$/;
const IS_ATTACHED = /^(TABLE|INDEX|CONSTRAINT)$/;

/** @param parts those of the objects that belong to the tables */
async function blueprintOf(
  job: GetBackJob,
  old: TransferSession,
  parts: readonly CatalogObject[],
  objects: readonly CatalogObject[],
): Promise<Blueprint> {
  const all = await readDefinitions(job.old, job.database, false, job.signal);
  const byId = new Map(all.map((entry) => [entry.id, entry]));
  const [chosen, own] = [new Set(objects.map(keyOfObject)), new Set(parts.map(keyOfObject))];
  // An entry without a catalog is a property of the entries on which it depends, such as a comment.
  const isChosen = (entry: LinkedEntry): boolean => {
    if (entry.catalog !== 0) return chosen.has(keyOfObject(entry));
    const subjects = entry.dependencies.flatMap((id) => byId.get(id) ?? []);
    const isIn = (one: LinkedEntry): boolean => (entry.type === OWNED ? own : chosen).has(keyOfObject(one));
    return subjects.some(isIn) && subjects.filter(({ type }) => IS_ATTACHED.test(type)).every(isIn);
  };
  const entries = all.filter(isChosen);
  return {
    entries,
    relations: await relationsOf(
      old,
      objects.filter(({ catalog }) => catalog === PG_CLASS).map(({ oid }) => oid),
    ),
    made: (
      await namesOf(
        old,
        entries.filter(({ type }) => HAS_PRIVILEGES.test(type)),
      )
    ).filter((one) => !isPublic(one)),
    oids: objects.map(({ oid }) => oid),
  };
}

const OWNED = 'SEQUENCE OWNED BY';

/** What depended on the objects, belongs to none of them, and is missing in the cluster. */
async function lostWith(
  old: TransferSession,
  cluster: TransferSession,
  objects: readonly CatalogObject[],
  incoming: readonly ForeignKey[],
): Promise<readonly Omission[]> {
  const omissions: Omission[] = [];
  for (const key of incoming) {
    const sql = 'SELECT FROM pg_constraint WHERE conrelid = to_regclass($1) AND quote_ident(conname) = $2';
    if ((await cluster.rows(sql, key.table, key.name)).length > 0) continue;
    const { adding, validating } = stepsOf(key);
    const statements = [...adding, ...validating].map((one) => one.sql);
    omissions.push({ code: 'dependent', object: describeKey(key), statements });
  }
  for (const { type, identity } of await missingIn(cluster, await dependentsOf(old, objects)))
    omissions.push(
      type.endsWith('view')
        ? { code: 'view', object: identity }
        : { code: 'dependent', object: `${type} ${identity}` },
    );
  return omissions;
}

const LOCK_NOT_AVAILABLE = '55P03';
const ATTEMPTS = 5;

/**
 * Adds the foreign keys, and puts partitions below their parents. That locks tables which clients use, so each step
 * commits, and gives way if it would wait. The rows are safe by now, so a failure only becomes an omission.
 */
async function connect(
  { signal, onProgress }: GetBackJob,
  cluster: TransferSession,
  tasks: readonly { readonly object: string; readonly steps: readonly OwnedStatement[] }[],
): Promise<readonly Omission[]> {
  const attempt = (step: OwnedStatement): Promise<void> =>
    cluster.atomically(async () => {
      await cluster.run(`SET LOCAL lock_timeout = '250ms'`);
      await asOwners(cluster, [step]);
    });
  const mayRepeat = (error: unknown, _: number, failed: number): boolean =>
    causeOf(error) === LOCK_NOT_AVAILABLE && failed + 1 < ATTEMPTS;
  const omissions: Omission[] = [];
  for (const { object, steps } of tasks) {
    onProgress('connecting the tables to the others');
    let done = 0;
    try {
      for (const step of steps) {
        await retry(() => attempt(step), { min: 500, max: 4_000 }, signal, mayRepeat);
        done += 1;
      }
    } catch (error) {
      const statements = steps.slice(done).map(({ sql }) => sql);
      omissions.push({ code: 'unfinished', object, why: describeError(error), statements });
    }
  }
  return omissions;
}

import { escapeLiteral as literal } from 'pg';
import type { TransferSession } from '../../adapters/postgres/transfer/session.js';
import { dropping, foreignKeysOf, stepsOf, type ForeignKey } from './foreign-keys.js';
import { quoted, schemasBeside, unusedName, type Omission } from './job.js';
import {
  fullName,
  isTableLike,
  movesByItself,
  moving,
  namesOccupiedBy,
  type NameHolder,
  type OccupiedName,
} from './names.js';
import { asObjects, dependentsOf, withParts } from './objects.js';
import { familyOf, linksOf, type ParentLink } from './relations.js';

/** Writes the statements that put copies in the place of the cluster's tables. They drop no table, and pgcm does not run them. */

export interface Copies {
  /** As they were, and will be again. */
  readonly names: readonly OccupiedName[];
  readonly holders: readonly NameHolder[];
  /** The schema in which a copy waits. */
  readonly aside: (schema: string) => string;
  /** Their own foreign keys, and their places below other tables. Before the swap, these would get in the way of clients. */
  readonly keys: readonly ForeignKey[];
  readonly links: readonly ParentLink[];
}

export interface TableSwap {
  readonly swap: readonly string[];
  readonly omissions: readonly Omission[];
}

/** Without its options, CREATE OR REPLACE would reset them. */
const VIEWS = `
  SELECT format('CREATE OR REPLACE VIEW %s%s AS%s', oid::regclass, ' WITH (' || array_to_string(reloptions, ', ') || ')',
    rtrim(pg_get_viewdef(oid), ';')) FROM pg_class WHERE oid = ANY ($1) ORDER BY oid`;

export async function swapFor(cluster: TransferSession, copies: Copies): Promise<TableSwap> {
  const { names, holders, aside, links } = copies;
  if (holders.length === 0) return { swap: [], omissions: [] };
  const leaving = await familyOf(
    cluster,
    holders.filter(({ heldAs }) => isTableLike(heldAs)).map(({ oid }) => oid),
  );
  const isLeaving = (oid: number): boolean => leaving.includes(oid);
  const { statements, placeOf } = await makeWay(cluster, holders, await namesOccupiedBy(cluster, leaving));
  const present = await foreignKeysOf(cluster, leaving);
  const keys = [...copies.keys, ...present.filter(({ from }) => !isLeaving(from))].map(stepsOf);
  const dependents = await dependentsOf(cluster, await withParts(cluster, asObjects(leaving)));
  const views = dependents.filter(({ type }) => type === 'view').map(({ oid }) => oid);
  const schemas = [...new Set(names.map(({ schema }) => schema))];
  const gone = await cluster.list(
    'SELECT name FROM unnest($1::text[]) name WHERE to_regnamespace(name) IS NULL',
    schemas,
  );
  return {
    swap: [
      'BEGIN',
      "SET LOCAL lock_timeout = '5s'",
      'SET LOCAL search_path = pg_catalog',
      ...present.map(dropping),
      ...(await linksOf(cluster, leaving))
        .filter(({ parent }) => !isLeaving(parent))
        .map(({ detach }) => detach),
      ...statements,
      ...gone.map((schema) => `CREATE SCHEMA ${schema}`),
      ...names.filter(movesByItself).map((one) => moving({ ...one, schema: aside(one.schema) }, one.schema)),
      ...schemas.map((schema) => `DROP SCHEMA ${aside(schema)}`),
      ...holders
        .filter((one) => one.isAscending && one.heldAs === 'S')
        .map((one) => advancing(one, placeOf(one))),
      ...(await cluster.list(VIEWS, views)),
      ...keys.flatMap(({ adding }) => adding.map(({ sql }) => sql)),
      ...(links.length === 0 ? ['COMMIT'] : []),
      ...keys.flatMap(({ validating }) => validating.map(({ sql }) => sql)),
      // A parent adopts only the valid foreign keys of a new partition.
      ...(links.length === 0 ? [] : [...links.map(({ attach }) => attach), 'COMMIT']),
    ],
    omissions: dependents
      .filter(({ type }) => type !== 'view')
      .map(({ type, identity }) => ({ code: 'follows-old', object: `${type} ${identity}` })),
  };
}

/** The copy's sequence must not repeat the numbers that were given out since. */
function advancing(sequence: OccupiedName, former: string): string {
  const name = fullName(sequence);
  return `SELECT setval(${literal(name)}, last_value) FROM ${former} WHERE is_called AND last_value >= (SELECT last_value FROM ${name})`;
}

/** Tables move to another schema. An index or a sequence of a table that stays is renamed. */
async function makeWay(
  cluster: TransferSession,
  holders: readonly NameHolder[],
  leaving: readonly OccupiedName[],
): Promise<{ readonly statements: readonly string[]; readonly placeOf: (holder: NameHolder) => string }> {
  const known = new Set(leaving.map(fullName));
  const others = holders
    .filter((one) => !known.has(fullName(one)))
    .map((one) => ({ ...one, kind: one.heldAs }));
  const moved = [...leaving, ...others].filter(movesByItself);
  const schemas = [...new Set(moved.map(({ schema }) => schema))];
  const replaced = await schemasBeside(schemas, 'replaced', cluster);
  const renamed = new Map<string, string>();
  for (const one of others.filter((other) => !movesByItself(other))) {
    const [plain = ''] = await cluster.list('SELECT relname FROM pg_class WHERE oid = $1', one.oid);
    const taken = await cluster.list(`SELECT relname FROM pg_class WHERE relname ~ '_replaced'`);
    renamed.set(fullName(one), await quoted(cluster, unusedName(plain, 'replaced', new Set(taken))));
  }
  return {
    statements: [
      ...schemas.map((schema) => `CREATE SCHEMA ${replaced(schema)}`),
      ...moved.map((one) => moving(one, replaced(one.schema))),
      ...[...renamed].map(([name, local]) => `ALTER TABLE ${name} RENAME TO ${local}`),
    ],
    placeOf(holder) {
      const local = renamed.get(fullName(holder));
      return fullName(
        local === undefined ? { ...holder, schema: replaced(holder.schema) } : { ...holder, local },
      );
    },
  };
}

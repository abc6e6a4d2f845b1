import { escapeLiteral as literal } from 'pg';
import type { TransferSession } from '../../adapters/postgres/transfer/session.js';
import { dropping, foreignKeysOf, stepsOf, type ForeignKey } from './foreign-keys.js';
import { quoted, schemasBeside, unusedName, type Omission } from './job.js';
import {
  fullName,
  movesByItself,
  moving,
  namesOccupiedBy,
  type NameHolder,
  type OccupiedName,
} from './names.js';
import { asObjects, dependentsOf, withParts } from './objects.js';
import { differencesOf, takingOver, type Succession } from './present-rights.js';
import { ancestorsOf, attaching, linksOf, relationsOf, type ParentLink } from './relations.js';

/** Writes the statements that put copies in the place of the cluster's tables. They drop no table, and pgcm does not run them. */

export interface Copies {
  /** As they were, and will be again. */
  readonly names: readonly OccupiedName[];
  readonly holders: readonly NameHolder[];
  /** The tables among the holders, with their partitions and children. */
  readonly leaving: readonly number[];
  /** The schema in which a copy waits. */
  readonly aside: (schema: string) => string;
  /** Their own foreign keys, and their places below other tables. Before the swap, these would get in the way of clients. */
  readonly keys: readonly ForeignKey[];
  readonly links: readonly ParentLink[];
  /** Further keys, which name the copies where they wait. A parent adopts only valid keys, so these are validated before it is locked. */
  readonly earlyKeys: readonly ForeignKey[];
  readonly successions: readonly Succession[];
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
  const { names, holders, leaving, aside, links, successions } = copies;
  if (holders.length === 0) return { swap: [], omissions: [] };
  const isLeaving = (oid: number): boolean => leaving.includes(oid);
  const { statements, placeOf } = await makeWay(cluster, holders, await namesOccupiedBy(cluster, leaving));
  const tables = await relationsOf(cluster, leaving);
  const outer = (await linksOf(cluster, leaving)).filter(({ parent }) => !isLeaving(parent));
  // A partition cannot be detached while a key points to its rows through a parent.
  const above = await ancestorsOf(cluster, outer);
  const present = (await foreignKeysOf(cluster, [...leaving, ...above])).filter(
    ({ from, to }) => isLeaving(from) || isLeaving(to) || above.includes(to),
  );
  const staying = present
    .filter(({ from }) => !isLeaving(from))
    .map((key) => ({
      ...key,
      leaves: key.leaves?.filter(({ table }) => tables.every(({ name }) => name !== table)) ?? null,
    }));
  const [early, keys] = [copies.earlyKeys.map(stepsOf), [...copies.keys, ...staying].map(stepsOf)];
  const sqlOf = (all: typeof keys, step: 'adding' | 'validating'): readonly string[] =>
    all.flatMap((one) => one[step].map(({ sql }) => sql));
  const sequences = [
    ...holders
      .filter((one) => one.isAscending && one.heldAs === 'S')
      .map((one) => advancing(one, placeOf(one))),
    ...successions
      .filter((one) => one.past !== one.present && one.past.isAscending && one.present.isAscending)
      .map((one) => advancing(one.past, placeOf(one.present))),
  ];
  const dependents = await dependentsOf(cluster, await withParts(cluster, asObjects(leaving)));
  const views = dependents.filter(({ type }) => type === 'view').map(({ oid }) => oid);
  const schemas = [...new Set(names.map(({ schema }) => schema))];
  const gone = await cluster.list(
    'SELECT name FROM unnest($1::text[]) name WHERE to_regnamespace(name) IS NULL',
    schemas,
  );
  return {
    swap: [
      ...(early.length === 0
        ? []
        : [...BEGIN, ...sqlOf(early, 'adding'), 'COMMIT', ...sqlOf(early, 'validating')]),
      ...BEGIN,
      ...present.map(dropping),
      ...outer.map(({ detach }) => detach),
      ...statements,
      ...gone.map((schema) => `CREATE SCHEMA ${schema}`),
      ...names.filter(movesByItself).map((one) => moving({ ...one, schema: aside(one.schema) }, one.schema)),
      ...schemas.map((schema) => `DROP SCHEMA ${aside(schema)}`),
      ...new Set(sequences),
      ...(await cluster.list(VIEWS, views)),
      ...links.flatMap(attaching),
      ...successions.flatMap(takingOver),
      ...sqlOf(keys, 'adding'),
      'COMMIT',
      ...sqlOf(keys, 'validating'),
    ],
    omissions: [
      ...dependents
        .filter(({ type }) => type !== 'view')
        .map(({ type, identity }) => ({ code: 'follows-old', object: `${type} ${identity}` }) as const),
      ...tables
        .filter(({ oid }) => holders.every((one) => one.oid !== oid))
        .map(({ name }) => ({ code: 'leaves', object: name }) as const),
      ...successions.flatMap(differencesOf),
    ],
  };
}

const BEGIN = ['BEGIN', "SET LOCAL lock_timeout = '5s'", 'SET LOCAL search_path = pg_catalog'];

type Placed = Pick<OccupiedName, 'schema' | 'local'>;

/** The copy's sequence must not repeat the numbers that were given out since. */
function advancing(sequence: Placed, former: string): string {
  const name = fullName(sequence);
  return `SELECT setval(${literal(name)}, last_value) FROM ${former} WHERE is_called AND last_value >= (SELECT last_value FROM ${name})`;
}

/** Tables move to another schema. An index or a sequence of a table that stays is renamed. */
async function makeWay(
  cluster: TransferSession,
  holders: readonly NameHolder[],
  leaving: readonly OccupiedName[],
): Promise<{ readonly statements: readonly string[]; readonly placeOf: (holder: Placed) => string }> {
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
  // The replaced tables have what was written since, so their owners must still reach them.
  const grants = await cluster.list(
    `SELECT DISTINCT format('GRANT USAGE ON SCHEMA %s TO %s', place, relowner::regrole)
     FROM unnest($1::text[], $2::text[]) AS moved (name, place) JOIN pg_class ON oid = to_regclass(name) ORDER BY 1`,
    moved.map(fullName),
    moved.map(({ schema }) => replaced(schema)),
  );
  return {
    statements: [
      ...schemas.map((schema) => `CREATE SCHEMA ${replaced(schema)}`),
      ...grants,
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

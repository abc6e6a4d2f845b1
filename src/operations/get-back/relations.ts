import { causeOf } from '../../adapters/postgres/client/connection.js';
import type { RowStore } from '../../adapters/postgres/transfer/rows.js';
import type { TransferSession } from '../../adapters/postgres/transfer/session.js';
import { quote } from '../../domain/address.js';
import { PgcmError } from '../../domain/errors.js';
import { didYouMean, suggest } from '../../domain/suggest.js';

/** Questions about tables, for either server. Their sessions search only pg_catalog, so each name has its schema. */

export interface StoredRelation extends RowStore {
  readonly oid: number;
  /** The two parts of `name`, as SQL. */
  readonly schema: string;
  readonly local: string;
  /** As pg_class.relkind. */
  readonly kind: string;
  readonly isPartition: boolean;
  readonly isUnlogged: boolean;
  readonly isPopulated: boolean;
  readonly tablespace: string;
  /** With its indexes, and without. */
  readonly bytes: number;
  readonly heapBytes: number;
}

export const OF_USERS = `relnamespace IN (SELECT oid FROM pg_namespace WHERE nspname !~ '^pg_' AND nspname <> 'information_schema')`;

const RELATIONS = `
  SELECT c.oid, c.oid::regclass::text AS name, relnamespace::regnamespace::text AS schema, quote_ident(relname) AS local,
    relkind AS kind, pg_get_userbyid(relowner) AS owner, relispartition AS "isPartition", relpersistence = 'u' AS "isUnlogged",
    relispopulated AS "isPopulated", pg_total_relation_size(c.oid)::float8 AS bytes, pg_table_size(c.oid)::float8 AS "heapBytes",
    coalesce((SELECT spcname FROM pg_tablespace WHERE oid = reltablespace), '') AS tablespace,
    (SELECT extcondition[array_position(extconfig, c.oid)] FROM pg_extension WHERE c.oid = ANY (extconfig)) AS filter,
    (SELECT coalesce(json_agg(json_build_object('name', quote_ident(attname), 'type', format_type(atttypid, atttypmod)) ORDER BY attnum), '[]')
     FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped AND attgenerated = '') AS columns
  FROM pg_class c WHERE oid = ANY ($1) AND relkind IN ('r', 'p', 'f', 'v', 'm', 'S') ORDER BY 2`;

export const relationsOf = (
  session: TransferSession,
  oids: Iterable<number>,
): Promise<readonly StoredRelation[]> => session.rows(RELATIONS, [...oids]);

/** These tables with their partitions and children, at any depth. */
export const familyOf = (session: TransferSession, oids: readonly number[]): Promise<readonly number[]> =>
  session.list(
    `WITH RECURSIVE family (id) AS (SELECT unnest($1::oid[]) UNION SELECT inhrelid FROM pg_inherits JOIN family ON inhparent = id)
     TABLE family`,
    oids,
  );

/** A table's place below its parent. */
export interface ParentLink {
  readonly child: number;
  readonly parent: number;
  readonly parentName: string;
  readonly owner: string;
  readonly detach: string;
  readonly attach: string;
  /**
   * The rows that a partition may have, as a condition. Null below a hash, whose condition has the OID of the old parent, and
   * below an expression, which the superuser would have to evaluate.
   */
  readonly bounds: string | null;
  readonly childName: string;
}

export const linksOf = (
  session: TransferSession,
  children: readonly number[],
): Promise<readonly ParentLink[]> =>
  session.rows(
    `SELECT inhrelid AS child, inhparent AS parent, inhparent::regclass::text AS "parentName", pg_get_userbyid(relowner) AS owner,
       format(CASE WHEN relispartition THEN 'ALTER TABLE %2$s DETACH PARTITION %1$s' ELSE 'ALTER TABLE %s NO INHERIT %s' END,
         inhrelid::regclass, inhparent::regclass) AS detach,
       format(CASE WHEN relispartition THEN 'ALTER TABLE %2$s ATTACH PARTITION %1$s %3$s' ELSE 'ALTER TABLE %s INHERIT %s' END,
         inhrelid::regclass, inhparent::regclass, pg_get_expr(relpartbound, 0)) AS attach, inhrelid::regclass::text AS "childName",
       CASE WHEN relkind <> 'f' AND NOT EXISTS (SELECT FROM pg_partition_ancestors(inhparent) JOIN pg_partitioned_table ON partrelid = relid
         WHERE partstrat = 'h' OR partexprs IS NOT NULL) THEN pg_get_partition_constraintdef(inhrelid) END AS bounds
     FROM pg_inherits JOIN pg_class c ON c.oid = inhrelid WHERE inhrelid = ANY ($1) ORDER BY inhrelid, inhseqno`,
    children,
  );

/** With this check, ATTACH PARTITION reads no row while it holds its locks. */
const BOUNDS = 'pgcm_partition_bounds';

export const addingBounds = (table: string, bounds: string): string =>
  `ALTER TABLE ${table} ADD CONSTRAINT ${BOUNDS} CHECK (${bounds})`;

export const attaching = ({ attach, bounds, childName }: ParentLink): readonly string[] =>
  bounds === null ? [attach] : [attach, `ALTER TABLE ${childName} DROP CONSTRAINT IF EXISTS ${BOUNDS}`];

/** The partitioned parents of these links, and all tables above them. */
export const ancestorsOf = (
  session: TransferSession,
  links: readonly ParentLink[],
): Promise<readonly number[]> =>
  session.list(
    'SELECT DISTINCT relid::oid FROM unnest($1::oid[]) parent, pg_partition_ancestors(parent)',
    links.map(({ parent }) => parent),
  );

/** The materialized views among these relations that read another relation, or call a function that could. */
export const viewsOnOthers = (
  session: TransferSession,
  relations: readonly number[],
): Promise<readonly string[]> =>
  session.list(
    `WITH RECURSIVE reads (top, catalog, id) AS (SELECT oid, tableoid, oid FROM pg_class WHERE oid = ANY ($1) AND relkind = 'm' AND relispopulated
       UNION SELECT top, refclassid, refobjid FROM reads JOIN pg_rewrite w ON (catalog, id, ev_type) = ('pg_class'::regclass, ev_class, '1')
       JOIN pg_depend ON (classid, objid) = (w.tableoid, w.oid))
     SELECT DISTINCT top::regclass::text FROM reads
     WHERE catalog = 'pg_proc'::regclass OR catalog = 'pg_class'::regclass AND id <> ALL ($1) ORDER BY 1`,
    relations,
  );

interface Candidate {
  readonly oid: number;
  readonly name: string;
  readonly schema: string;
  readonly local: string;
}

const NO_IDENTIFIER = '22023';

/**
 * Finds tables or views by their names, written as in SQL, or else letter for letter. A name without a schema must be unique.
 * @throws PgcmError `refused`
 */
export async function findTables(
  session: TransferSession,
  names: readonly string[],
  advice: string,
): Promise<readonly number[]> {
  const all = await session.rows<Candidate>(
    `SELECT c.oid, c.oid::regclass::text AS name, nspname AS schema, relname AS local
     FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE relkind IN ('r', 'p', 'v', 'm') AND ${OF_USERS} ORDER BY 2`,
  );
  const found = new Set<number>();
  for (const name of names) {
    const [parts = []] = await session
      .list<string[]>('SELECT parse_ident($1)', name)
      .catch((error: unknown) => {
        if (causeOf(error) === NO_IDENTIFIER) return [];
        throw error;
      });
    const asSql = all.filter(({ schema, local }) =>
      [[local], [schema, local]].some((one) => one.join('\0') === parts.join('\0')),
    );
    const [match, ...others] =
      asSql.length > 0
        ? asSql
        : all.filter(({ schema, local }) => [local, `${schema}.${local}`].includes(name));
    if (match === undefined) {
      const near = suggest(
        name,
        all.flatMap((one) => [one.local, one.name]),
      );
      throw new PgcmError(
        'refused',
        `the old data has no table ${quote(name)}${didYouMean(near) || '.'} ${advice}`,
      );
    }
    if (others.length > 0) {
      const choice = [match, ...others].map((one) => one.name).join(', ');
      throw new PgcmError(
        'refused',
        `several schemas have a table ${quote(name)}. Name one of these: ${choice}`,
      );
    }
    found.add(match.oid);
  }
  return [...found];
}

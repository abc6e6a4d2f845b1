import type { TransferSession } from '../../adapters/postgres/transfer/session.js';

/** The names that tables occupy in their schemas, and what has them today. */

export interface OccupiedName {
  /** The table to which it belongs. */
  readonly table: number;
  /** Both as SQL. */
  readonly schema: string;
  readonly local: string;
  /** As pg_class.relkind, or `x` for extended statistics. */
  readonly kind: string;
  readonly isAscending: boolean;
}

/** Those of the tables, and of their indexes, sequences and extended statistics. */
export const namesOccupiedBy = (
  session: TransferSession,
  tables: readonly number[],
): Promise<readonly OccupiedName[]> =>
  session.rows(
    `SELECT owner AS table, relnamespace::regnamespace::text AS schema, quote_ident(relname) AS local, relkind::text AS kind,
       EXISTS (SELECT FROM pg_sequence WHERE seqrelid = id AND seqincrement > 0) AS "isAscending"
     FROM (SELECT id, id FROM unnest($1::oid[]) id UNION SELECT indrelid, indexrelid FROM pg_index WHERE indrelid = ANY ($1)
       UNION SELECT refobjid, objid FROM pg_depend JOIN pg_sequence ON (classid, objid) = ('pg_class'::regclass, seqrelid)
       WHERE refclassid = classid AND refobjid = ANY ($1)) parts (owner, id) JOIN pg_class c ON c.oid = id
     UNION ALL SELECT stxrelid, stxnamespace::regnamespace::text, quote_ident(stxname), 'x', false FROM pg_statistic_ext WHERE stxrelid = ANY ($1)
     ORDER BY 2, 3`,
    tables,
  );

export interface NameHolder extends OccupiedName {
  readonly oid: number;
  /** As `kind`, or `c` for any type. */
  readonly heldAs: string;
}

export const isTableLike = (kind: string): boolean => 'rpfvm'.includes(kind);
export const fullName = ({ schema, local }: Pick<OccupiedName, 'schema' | 'local'>): string =>
  `${schema}.${local}`;

/** A table has a type of its name too. PostgreSQL itself renames an array type that is in the way. */
export const holdersOf = (
  cluster: TransferSession,
  names: readonly OccupiedName[],
): Promise<readonly NameHolder[]> =>
  cluster.rows(
    `SELECT n.*, held.* FROM json_to_recordset($1) AS n ("table" oid, schema text, local text, kind text, "isAscending" bool),
       to_regnamespace(schema) AS place, unnest(parse_ident(local)::name[]) AS plain, LATERAL (
       SELECT oid, relkind::text FROM pg_class WHERE (relnamespace, relname) = (place, plain) AND kind <> 'x'
       UNION ALL SELECT oid, 'c' FROM pg_type WHERE (typnamespace, typname, typrelid) = (place, plain, 0) AND typarray <> 0 AND kind ~ '[rpfvm]'
       UNION ALL SELECT oid, 'x' FROM pg_statistic_ext WHERE (stxnamespace, stxname) = (place, plain) AND kind = 'x') held (oid, "heldAs")`,
    JSON.stringify(names),
  );

/** Indexes and sequences move with their tables. */
export function moving(name: Pick<OccupiedName, 'schema' | 'local' | 'kind'>, to: string): string {
  const what = name.kind === 'x' ? 'STATISTICS' : name.kind === 'c' ? 'TYPE' : 'TABLE';
  return `ALTER ${what} ${fullName(name)} SET SCHEMA ${to}`;
}

export const movesByItself = ({ kind }: Pick<OccupiedName, 'kind'>): boolean => !'iIS'.includes(kind);

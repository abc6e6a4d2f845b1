import type { OwnedStatement } from '../../adapters/postgres/transfer/as-owner.js';
import type { TransferSession } from '../../adapters/postgres/transfer/session.js';

export interface ForeignKey {
  /** The names are SQL. */
  readonly name: string;
  readonly table: string;
  readonly referenced: string;
  readonly from: number;
  readonly to: number;
  readonly owner: string;
  readonly definition: string;
  readonly isValid: boolean;
  /** As a literal. */
  readonly comment: string | null;
  /** Null unless the table is partitioned. */
  readonly leaves: readonly Pick<ForeignKey, 'table' | 'owner'>[] | null;
}

/** The foreign keys of these tables, and those that point to them. */
export const foreignKeysOf = (
  session: TransferSession,
  tables: readonly number[],
): Promise<readonly ForeignKey[]> =>
  session.rows(
    `SELECT quote_ident(conname) AS name, conrelid::regclass::text AS table, confrelid::regclass::text AS referenced,
       conrelid AS from, confrelid AS to, pg_get_userbyid(relowner) AS owner, pg_get_constraintdef(k.oid) AS definition,
       convalidated AS "isValid", quote_literal(obj_description(k.oid, 'pg_constraint')) AS comment,
       (SELECT json_agg(json_build_object('table', relid::text, 'owner', pg_get_userbyid(l.relowner)))
        FROM pg_partition_tree(conrelid) JOIN pg_class l ON l.oid = relid WHERE isleaf AND c.relkind = 'p') AS leaves
     FROM pg_constraint k JOIN pg_class c ON c.oid = conrelid
     WHERE contype = 'f' AND conparentid = 0 AND (conrelid = ANY ($1) OR confrelid = ANY ($1)) ORDER BY 2, 1`,
    tables,
  );

export const describeKey = ({ name, table }: ForeignKey): string => `foreign key ${name} on ${table}`;
export const dropping = ({ name, table }: ForeignKey): string =>
  `ALTER TABLE ${table} DROP CONSTRAINT ${name}`;

/**
 * Adding a foreign key stops all writes to both tables, but validating it does not. So `adding` reads no row. A partitioned
 * table takes no key that is NOT VALID: its partitions get theirs first, and it adopts them in the end.
 */
export function stepsOf(
  key: ForeignKey,
): Readonly<Record<'adding' | 'validating', readonly OwnedStatement[]>> {
  const { name, definition, isValid, comment, leaves } = key;
  const loans = [{ privilege: 'REFERENCES', kind: 'TABLE', name: key.referenced }] as const;
  const on = ({ table, owner }: Pick<ForeignKey, 'table' | 'owner'>, action: string): OwnedStatement => ({
    owner,
    sql: `ALTER TABLE ${table} ${action}`,
    loans,
  });
  const add = `ADD CONSTRAINT ${name} ${definition}`;
  const remark =
    comment === null
      ? []
      : [{ owner: key.owner, sql: `COMMENT ON CONSTRAINT ${name} ON ${key.table} IS ${comment}` }];
  if (!isValid) return { adding: [on(key, add), ...remark], validating: [] };
  const adding = (leaves ?? [key]).map((one) => on(one, `${add} NOT VALID`));
  const validating = (leaves ?? [key]).map((one) => on(one, `VALIDATE CONSTRAINT ${name}`));
  return leaves === null
    ? { adding: [...adding, ...remark], validating }
    : { adding, validating: [...validating, on(key, add), ...remark] };
}

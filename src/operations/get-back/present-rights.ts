import type { TransferSession } from '../../adapters/postgres/transfer/session.js';
import type { Omission } from './job.js';
import type { OccupiedName } from './names.js';

/** A copy takes over the rights of what it replaces. Otherwise the swap would undo each REVOKE and GRANT since. */

/** A table, a view, or the sequence of a column. All texts are SQL. */
export interface Guarded extends Pick<OccupiedName, 'schema' | 'local' | 'isAscending'> {
  readonly name: string;
  /** The name. For a sequence it is that of its column, because the sequence may have been renamed. */
  readonly key: string;
  /** The tables above a partition, nearest first. */
  readonly above: readonly string[];
  readonly owner: string;
  readonly columns: readonly string[];
  readonly grants: readonly Grant[];
  /** Null unless it is a table. */
  readonly security: string | null;
  readonly policies: readonly { readonly name: string; readonly sql: string }[];
  readonly triggers: readonly { readonly name: string; readonly sql: string }[];
}

interface Grant {
  readonly privilege: string;
  readonly column: string | null;
  readonly role: string;
  readonly option: string;
}

const roleIn = (oid: string): string => `CASE ${oid} WHEN 0 THEN 'PUBLIC' ELSE ${oid}::regrole::text END`;
const GRANT = `privilege_type AS privilege, ${roleIn('grantee')} AS role, CASE WHEN is_grantable THEN ' WITH GRANT OPTION' ELSE '' END AS option`;
const listOf = (query: string): string =>
  `(SELECT coalesce(json_agg(one ORDER BY one::text), '[]') FROM (${query}) one)`;

const GUARDED = `
  SELECT c.oid::regclass::text AS name, key, relnamespace::regnamespace::text AS schema, quote_ident(relname) AS local,
    relowner::regrole::text AS owner, ARRAY(SELECT relid::text FROM pg_partition_ancestors(c.oid) WHERE relid <> c.oid) AS above,
    EXISTS (SELECT FROM pg_sequence WHERE seqrelid = c.oid AND seqincrement > 0) AS "isAscending",
    ARRAY(SELECT quote_ident(attname) FROM pg_attribute WHERE attrelid = c.oid AND NOT attisdropped) AS columns,
    ${listOf(`SELECT ${GRANT}, "column" FROM (
      SELECT NULL, coalesce(relacl, acldefault(CASE relkind WHEN 'S' THEN 's' ELSE 'r' END::"char", relowner))
      UNION ALL SELECT quote_ident(attname), attacl FROM pg_attribute WHERE attrelid = c.oid AND NOT attisdropped) lists ("column", list),
      aclexplode(nullif(list, '{}'))`)} AS grants,
    CASE WHEN relkind IN ('r', 'p') THEN format('%s ROW LEVEL SECURITY, %s ROW LEVEL SECURITY',
      CASE WHEN relrowsecurity THEN 'ENABLE' ELSE 'DISABLE' END, CASE WHEN relforcerowsecurity THEN 'FORCE' ELSE 'NO FORCE' END) END AS security,
    ${listOf(`SELECT quote_ident(polname) AS name, format('CREATE POLICY %I ON %s AS %s FOR %s TO %s%s%s', polname, polrelid::regclass,
      CASE WHEN polpermissive THEN 'PERMISSIVE' ELSE 'RESTRICTIVE' END,
      CASE polcmd WHEN 'r' THEN 'SELECT' WHEN 'a' THEN 'INSERT' WHEN 'w' THEN 'UPDATE' WHEN 'd' THEN 'DELETE' ELSE 'ALL' END,
      (SELECT string_agg(${roleIn('who')}, ', ') FROM unnest(polroles) who), ' USING (' || pg_get_expr(polqual, polrelid) || ')',
      ' WITH CHECK (' || pg_get_expr(polwithcheck, polrelid) || ')') AS sql FROM pg_policy WHERE polrelid = c.oid`)} AS policies,
    ${listOf(`SELECT quote_ident(tgname) AS name, pg_get_triggerdef(oid) || tgenabled::text AS sql
      FROM pg_trigger WHERE tgrelid = c.oid AND NOT tgisinternal AND tgparentid = 0`)} AS triggers
  FROM (SELECT id, id::regclass::text FROM unnest($1::oid[]) id
    UNION SELECT objid, format('%s.%I', attrelid::regclass, attname) COLLATE "default" FROM pg_depend
    JOIN pg_sequence ON (classid, objid) = ('pg_class'::regclass, seqrelid) JOIN pg_attribute ON (attrelid, attnum) = (refobjid, refobjsubid)
    WHERE refclassid = classid AND refobjid = ANY ($1)) wanted (id, key) JOIN pg_class c ON c.oid = id ORDER BY 2`;

export interface Succession {
  readonly past: Guarded;
  readonly present: Guarded;
}

/** These tables, and their sequences. */
export const guardedOf = (session: TransferSession, tables: readonly number[]): Promise<readonly Guarded[]> =>
  session.rows(GUARDED, tables);

/** A partition that was dropped since has no rights today. It goes to the owner of the table above it, and to nobody else. */
export function successionsOf(
  copies: readonly Guarded[],
  leaving: readonly Guarded[],
): readonly Succession[] {
  const byKey = new Map(leaving.map((one) => [one.key, one]));
  return copies.map((past) => {
    const [parent] = past.above.flatMap((name) => byKey.get(name) ?? []);
    const orphan = parent && {
      ...past,
      owner: parent.owner,
      grants: past.grants
        .filter(({ role }) => role === past.owner)
        .map((one) => ({ ...one, role: parent.owner })),
    };
    return { past, present: byKey.get(past.key) ?? orphan ?? past };
  });
}

function granting(target: string, grants: readonly Grant[]): readonly string[] {
  return [...Map.groupBy(grants, ({ role, option }) => role + option)].map(([to, all]) => {
    const privileges = all.map(({ privilege, column }) =>
      column === null ? privilege : `${privilege} (${column})`,
    );
    return `GRANT ${privileges.join(', ')} ON ${target} TO ${to}`;
  });
}

const revoking = (target: string, roles: readonly string[]): string =>
  `REVOKE ALL ON ${target} FROM ${[...new Set(roles)].join(', ')} CASCADE`;

const differ = (one: unknown, other: unknown): boolean => JSON.stringify(one) !== JSON.stringify(other);

/** For a copy that has its name again. A policy that needs a newer column fails, and the whole swap with it. */
export function takingOver({ past, present }: Succession): readonly string[] {
  const { name } = past;
  const statements: string[] = [];
  // A sequence follows its table.
  if (past.owner !== present.owner && past.key === name)
    statements.push(`ALTER TABLE ${name} OWNER TO ${present.owner}`);
  if (past.owner !== present.owner || differ(past.grants, present.grants))
    statements.push(
      revoking(name, [present.owner, ...past.grants.map(({ role }) => role)]),
      ...granting(
        name,
        present.grants.filter(({ column }) => column === null || past.columns.includes(column)),
      ),
    );
  if (present.security === null) return statements;
  if (past.security === null ? present.security.startsWith('ENABLE') : past.security !== present.security)
    statements.push(`ALTER TABLE ${name} ${present.security}`);
  if (differ(past.policies, present.policies))
    statements.push(
      ...past.policies.map((policy) => `DROP POLICY ${policy.name} ON ${name}`),
      ...present.policies.map(({ sql }) => sql),
    );
  return statements;
}

export function differencesOf(succession: Succession): readonly Omission[] {
  const { past, present } = succession;
  const triggers = Map.groupBy([...past.triggers, ...present.triggers], ({ name }) => name);
  return [
    ...(takingOver(succession).length > 0 ? [{ code: 'rights', object: past.name } as const] : []),
    ...[...triggers]
      .filter(([, [one, other]]) => one?.sql !== other?.sql)
      .map(([name]) => ({ code: 'trigger', object: `${name} on ${past.name}` }) as const),
  ];
}

const DATABASE = `SELECT quote_ident(datname) AS name, datdba::regrole::text AS owner,
  ${listOf(`SELECT ${GRANT}, NULL AS "column" FROM aclexplode(nullif(coalesce(datacl, acldefault('d', datdba)), '{}'))`)} AS grants
  FROM pg_database WHERE datname = ANY ($1) ORDER BY array_position($1, datname)`;

/** Gives the copy the owner and the privileges of the present database. */
export async function takeOverDatabase(
  cluster: TransferSession,
  names: readonly [copy: string, present: string],
): Promise<void> {
  const [copy, present] = await cluster.rows<Pick<Guarded, 'name' | 'owner' | 'grants'>>(DATABASE, names);
  if (copy === undefined || present === undefined) return;
  if (copy.owner === present.owner && !differ(copy.grants, present.grants)) return;
  const target = `DATABASE ${copy.name}`;
  await cluster.run(
    [
      `ALTER ${target} OWNER TO ${present.owner}`,
      revoking(target, [present.owner, ...copy.grants.map(({ role }) => role)]),
      ...granting(target, present.grants),
    ].join(';'),
  );
}

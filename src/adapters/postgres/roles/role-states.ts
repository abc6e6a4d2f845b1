import { isDeepStrictEqual } from 'node:util';
import { escapeIdentifier as quoteName } from 'pg';
import { z } from 'zod';
import { ROLE_MARK } from '../../../domain/cluster/services.js';
import type { Session } from '../client/connection.js';
import type { ServerOptions } from '../options.js';
import { quoteText } from '../settings/settings.js';
import { WRITING } from './host-roles.js';

/** Reads the roles of one server, and gives them to data of another time. Privileges on objects belong to the data. */

/** The keyword of each attribute, by its column in pg_authid. */
const ATTRIBUTES = {
  rolcanlogin: 'LOGIN',
  rolsuper: 'SUPERUSER',
  rolinherit: 'INHERIT',
  rolcreaterole: 'CREATEROLE',
  rolcreatedb: 'CREATEDB',
  rolreplication: 'REPLICATION',
  rolbypassrls: 'BYPASSRLS',
} as const;

/** `inherit` and `set` are null before PostgreSQL 16. */
const membership = z.object({
  group: z.string(),
  admin: z.boolean(),
  inherit: z.boolean().nullable(),
  set: z.boolean().nullable(),
  grantors: z.array(z.string()),
});

export const roleState = z.object({
  name: z.string(),
  hash: z.string().nullable(),
  attributes: z.array(z.enum(ATTRIBUTES)),
  connectionLimit: z.int(),
  validUntil: z.string(),
  /** pgcm keeps a host's list and the state of a rotation here. */
  comment: z.string().nullable(),
  groups: z.array(membership),
  /** From ALTER ROLE ... SET. The database is null if they apply in all. */
  settings: z.array(z.object({ database: z.string().nullable(), values: z.array(z.string()) })),
});

export type RoleState = z.infer<typeof roleState>;
type Membership = z.infer<typeof membership>;

const KEYWORDS = Object.entries(ATTRIBUTES).map(([column, word]) => `CASE WHEN ${column} THEN '${word}' END`);

/** The expiry comes in a form that depends on no setting of the server. */
const ROLES = `
  SELECT rolname::text AS name, rolpassword AS hash, array_remove(ARRAY[${KEYWORDS.join()}], NULL) AS attributes,
    rolconnlimit AS "connectionLimit", shobj_description(r.oid, 'pg_authid') AS comment,
    coalesce(to_json(rolvaliduntil AT TIME ZONE 'UTC') #>> '{}', 'infinity')
      || CASE WHEN isfinite(rolvaliduntil) THEN ' UTC' ELSE '' END AS "validUntil",
    (SELECT coalesce(json_agg(g ORDER BY "group"), '[]') FROM (
       SELECT pg_get_userbyid(roleid)::text AS "group", bool_or(admin_option) AS admin,
         bool_or((to_jsonb(m) ->> 'inherit_option')::bool) AS inherit, bool_or((to_jsonb(m) ->> 'set_option')::bool) AS "set",
         array_agg(pg_get_userbyid(grantor)::text ORDER BY grantor) AS grantors
       FROM pg_auth_members m WHERE member = r.oid GROUP BY roleid) AS g) AS groups,
    (SELECT coalesce(json_agg(json_build_object('database', datname, 'values', setconfig) ORDER BY datname), '[]')
     FROM pg_db_role_setting LEFT JOIN pg_database d ON d.oid = setdatabase WHERE setrole = r.oid) AS settings
  FROM pg_authid r WHERE rolname !~ '^pg_' ORDER BY 1`;

/** Needs a superuser. */
export async function readRoles(session: Session): Promise<readonly RoleState[]> {
  return z.array(roleState).parse(await session.query(ROLES));
}

/** The names of the roles in which the data has differed. */
export interface RoleDifferences {
  readonly changed: readonly string[];
  readonly created: readonly string[];
  readonly dropped: readonly string[];
  /** Each is a present role, and in brackets a group of it that no longer exists. */
  readonly rejoined: readonly string[];
}

/** A setting of pgcm's superuser. So it reaches each standby, and the repository's record, together with the roles. */
const KEPT_BY = 'pgcm.roles_kept_by';

/** Notes in the data that the operation with this id has given it the cluster's roles. */
export const markKept = (session: Session, id: string): Promise<unknown> =>
  session.query(`ALTER ROLE SESSION_USER SET ${KEPT_BY} = ${quoteText(id)}`);

export const areKeptBy = (roles: readonly RoleState[], id: string): boolean =>
  roles.some(({ settings }) => settings.some(({ values }) => values.includes(`${KEPT_BY}=${id}`)));

/**
 * What the data gets for a role that it has.
 * - `roles`: also the attributes and memberships. A role that no longer exists loses its login, but keeps its objects.
 * - `logins`: only what decides a login. Other roles stay as they are.
 */
export type RoleScope = 'roles' | 'logins';

/**
 * Makes the roles of a writable server those of `wanted`, in one transaction. Roles are matched by name, because two lines
 * of history give the same OID to different roles. After an error, close the session.
 * @param beforeCommit runs in that transaction
 */
export async function imposeRoles(
  session: Session,
  wanted: readonly RoleState[],
  scope: RoleScope,
  { local, standbyUser }: Pick<ServerOptions, 'local' | 'standbyUser'>,
  beforeCommit?: (differences: RoleDifferences) => Promise<void>,
): Promise<RoleDifferences> {
  await session.query(`${WRITING.join('')} SET lock_timeout = '10s'`);
  await session.query('BEGIN READ WRITE');
  const run = async (statements: readonly string[]): Promise<void> => {
    for (const statement of statements) await session.query(statement);
  };
  const [found, present] = [byName(await readRoles(session)), byName(wanted)];
  // The cluster cannot run without these, and the restore may be meant to undo damage to them.
  const isOwn = (name: string): boolean => [local.user, standbyUser, 'pgcm'].includes(name);
  const hasRights = (name: string): boolean => !found.has(name) || (scope === 'roles' && !isOwn(name));
  // Objects may be granted to a group that was dropped since, so its members stay.
  const isDecided = ({ group }: Membership): boolean => present.has(group) || group.startsWith('pg_');
  const changed = new Set<string>();

  for (const role of wanted) {
    const old = found.get(role.name);
    if (old === undefined) {
      await run([
        `CREATE ROLE ${quoteName(role.name)}`,
        ...alterations(undefined, role),
        ...settingsOf(role),
      ]);
      continue;
    }
    const next = isOwn(role.name)
      ? { ...old, hash: role.hash }
      : scope === 'roles'
        ? role
        : withLogin(old, role);
    const statements = alterations(old, next);
    if (!isDeepStrictEqual(loginOf(old), loginOf(next))) changed.add(role.name);
    await run(statements);
  }

  const dropped = [...found.values()].filter(
    (role) => scope === 'roles' && !present.has(role.name) && !isOwn(role.name),
  );
  const gone = byName(dropped);
  const rejoined = wanted
    .filter(({ name }) => hasRights(name))
    .flatMap(({ name }) => groupsAmong(gone, found.get(name)).map((group) => ({ name, group })));
  // Such a group passes on only its privileges on objects, because those belong to the data.
  const reachable = new Set(rejoined.map(({ group }) => group));
  for (const role of dropped) {
    if (reachable.has(role.name))
      await run(role.groups.filter(isDecided).flatMap((one) => revocations(role.name, one)));
    await run(alterations(role, shutOut(reachable.has(role.name) ? unprivileged(role) : role)));
  }

  for (const { name, groups } of wanted.filter((role) => hasRights(role.name))) {
    const ended = (found.get(name)?.groups ?? []).filter((one) => isDecided(one) && !isAmong(one, groups));
    if (ended.length > 0) changed.add(name);
    await run(ended.flatMap((one) => revocations(name, one)));
  }
  // A revocation cascades to what that member has granted, so this reads again.
  const left = byName(await readRoles(session));
  const [server] = await session.query(
    `SELECT current_setting('server_version_num')::int >= 160000 AS is_new`,
  );
  for (const { name, groups } of wanted.filter((role) => hasRights(role.name))) {
    const missing = groups.filter((one) => !isAmong(one, left.get(name)?.groups ?? []));
    if (missing.length > 0 && found.has(name)) changed.add(name);
    await run(missing.map((one) => grant(name, one, server?.['is_new'] === true)));
  }
  const differences = {
    changed: [...changed].sort(),
    created: wanted.flatMap(({ name }) => (found.has(name) ? [] : name)),
    dropped: dropped.flatMap(({ name, attributes }) => (attributes.includes('LOGIN') ? name : [])),
    rejoined: rejoined.map(({ name, group }) => `${name} (${group})`),
  };
  await beforeCommit?.(differences);
  await session.query('COMMIT');
  return differences;
}

/** Those of `groups` that the role is in, directly or through others of them. */
function groupsAmong(groups: ReadonlyMap<string, RoleState>, role: RoleState | undefined): readonly string[] {
  const reached = new Set(role === undefined ? [] : [role]);
  for (const member of reached)
    for (const group of member.groups.flatMap((one) => groups.get(one.group) ?? [])) reached.add(group);
  return [...reached].slice(1).map(({ name }) => name);
}

const unprivileged = (role: RoleState): RoleState => ({
  ...role,
  attributes: role.attributes.filter((word) => word === 'INHERIT'),
});

const byName = (roles: readonly RoleState[]): ReadonlyMap<string, RoleState> =>
  new Map(roles.map((role) => [role.name, role]));

const loginOf = ({ hash, attributes, connectionLimit, validUntil }: RoleState): readonly unknown[] => [
  hash,
  attributes.toSorted(),
  connectionLimit,
  validUntil,
];

const withLogin = (old: RoleState, role: RoleState): RoleState => ({
  ...role,
  attributes: [
    ...old.attributes.filter((word) => word !== 'LOGIN'),
    ...role.attributes.filter((word) => word === 'LOGIN'),
  ],
});

/** Without its revision, the role of a service counts as new, so `pgcm database add` gives it a password. */
const shutOut = (role: RoleState): RoleState => ({
  ...role,
  hash: null,
  attributes: role.attributes.filter((word) => word !== 'LOGIN'),
  comment: role.comment?.startsWith(ROLE_MARK) ? role.comment.replace(/, revision \d+$/, '') : role.comment,
});

const textOrNull = (text: string | null): string => (text === null ? 'NULL' : quoteText(text));

function alterations(old: RoleState | undefined, next: RoleState): readonly string[] {
  const role = `ROLE ${quoteName(next.name)}`;
  const clauses = [
    ...Object.values(ATTRIBUTES)
      .filter((word) => old?.attributes.includes(word) !== next.attributes.includes(word))
      .map((word) => (next.attributes.includes(word) ? word : `NO${word}`)),
    ...(old?.hash === next.hash ? [] : [`PASSWORD ${textOrNull(next.hash)}`]),
    ...(old?.connectionLimit === next.connectionLimit ? [] : [`CONNECTION LIMIT ${next.connectionLimit}`]),
    ...((old?.validUntil ?? 'infinity') === next.validUntil
      ? []
      : [`VALID UNTIL ${quoteText(next.validUntil)}`]),
  ];
  return [
    ...(clauses.length === 0 ? [] : [`ALTER ${role} ${clauses.join(' ')}`]),
    ...(old?.comment === next.comment ? [] : [`COMMENT ON ${role} IS ${textOrNull(next.comment)}`]),
  ];
}

/** ALTER ROLE would check each value against objects that this data may lack, and quote a list as one item. */
const settingsOf = ({ name, settings }: RoleState): readonly string[] =>
  settings.map(
    ({ database, values }) => `
      INSERT INTO pg_db_role_setting (setdatabase, setrole, setconfig)
      SELECT d.oid, r.oid, ARRAY[${values.map(quoteText).join()}]::text[]
      FROM pg_authid r, (${database === null ? 'SELECT 0::oid AS oid' : `SELECT oid FROM pg_database WHERE datname = ${quoteText(database)}`}) AS d
      WHERE rolname = ${quoteText(name)}`,
  );

const agree = (a: boolean | null, b: boolean | null): boolean => a === null || b === null || a === b;

const isAmong = ({ group, admin, inherit, set }: Membership, all: readonly Membership[]): boolean =>
  all.some(
    (one) => one.group === group && one.admin === admin && agree(one.inherit, inherit) && agree(one.set, set),
  );

/** Since PostgreSQL 16, each grantor's grant counts by itself. */
function revocations(member: string, { group, set, grantors }: Membership): readonly string[] {
  const revoke = `REVOKE ${quoteName(group)} FROM ${quoteName(member)}`;
  return set === null ? [revoke] : grantors.map((one) => `${revoke} GRANTED BY ${quoteName(one)} CASCADE`);
}

/** A predefined role of a later major version is missing in an older backup, and the membership then lapses. */
function grant(member: string, { group, admin, inherit, set }: Membership, hasOptions: boolean): string {
  const options =
    hasOptions && set !== null ? `ADMIN ${admin}, INHERIT ${inherit}, SET ${set}` : admin && 'ADMIN OPTION';
  const statement = `GRANT ${quoteName(group)} TO ${quoteName(member)}${options ? ` WITH ${options}` : ''}`;
  const body = `BEGIN EXECUTE ${quoteText(statement)}; EXCEPTION WHEN undefined_object THEN NULL; END`;
  return `DO ${quoteText(body)}`;
}

import type { ImportSide } from '../../../domain/operations/import.js';
import type { ImportServer } from '../servers.js';
import { OWN, ident, literal, WORKER } from '../servers.js';
import { CLOSED_SETTING } from './connect-rights.js';
import { OBJECT_KEYWORD, SUPERUSERS, SCHEMAS } from '../schema/catalog.js';

/** Queries for what the roles can do. Each right is the statement that gives it, so that two servers are easy to compare. */

export interface RoleRight {
  readonly give: string;
  /** Null if another right of the same kind replaces it, as with an owner. */
  readonly take: string | null;
  /** For messages, if `give` may contain a secret. */
  readonly text?: string;
  /** The role that has it in all databases. Null for a right in one database. */
  readonly role: string | null;
  /** The role of which it makes `role` a member. */
  readonly group?: string;
  /** SUPERUSER and REPLICATION. */
  readonly isUnlimited?: boolean;
}

export interface RightsScope {
  /** By its name in the cluster. */
  readonly database: string;
  readonly roles: readonly string[];
  /** The import's own role, which does not log in to the cluster. */
  readonly mover: string;
  readonly versions: Readonly<Record<ImportSide, number>>;
}

/** In an order in which they can be given. */
export async function rightsOn(server: ImportServer, scope: RightsScope): Promise<readonly RoleRight[]> {
  const { database, roles, mover, versions } = scope;
  return [
    ...(await server.rows<RoleRight>(database, ATTRIBUTES, roles, mover)),
    ...(await server.rows<RoleRight>(database, memberships(versions.cluster), roles)),
    ...(await settingsOn(server, scope)),
    ...(await server.rows<RoleRight>(database, OWNERS, database)),
    ...(await server.rows<RoleRight>(database, privileges(versions.source), database, roles)),
  ];
}

const ATTRIBUTES = `
  SELECT rolname AS role, format('ALTER ROLE %I %s', rolname, a.give) AS give, format('ALTER ROLE %I %s', rolname, a.take) AS take,
    a.give IN ('SUPERUSER', 'REPLICATION') AS "isUnlimited"
  FROM pg_roles, LATERAL (VALUES
    (rolcanlogin AND rolname <> $2, 'LOGIN', 'NOLOGIN'), (rolreplication AND rolname <> $2, 'REPLICATION', 'NOREPLICATION'),
    (rolsuper, 'SUPERUSER', 'NOSUPERUSER'), (NOT rolinherit, 'NOINHERIT', 'INHERIT'), (rolbypassrls, 'BYPASSRLS', 'NOBYPASSRLS'),
    (rolcreatedb, 'CREATEDB', 'NOCREATEDB'), (rolcreaterole, 'CREATEROLE', 'NOCREATEROLE'),
    (rolconnlimit >= 0, 'CONNECTION LIMIT ' || rolconnlimit, 'CONNECTION LIMIT -1'),
    (rolvaliduntil < 'infinity', 'VALID UNTIL ' || quote_literal(rolvaliduntil), 'VALID UNTIL ''infinity''')
  ) a (holds, give, take) WHERE holds AND rolname = ANY ($1)`;

/** Since PostgreSQL 16, each membership says whether it is inherited. */
function memberships(clusterVersion: number): string {
  const option = (name: string, before: string): string =>
    `bool_or(coalesce((to_jsonb(m) ->> '${name}_option')::bool, ${before}))`;
  const options =
    clusterVersion >= 16
      ? `' WITH ADMIN ' || bool_or(admin_option) || ', INHERIT ' || ${option('inherit', 'rolinherit')} || ', SET ' || ${option('set', 'true')}`
      : `CASE WHEN bool_or(admin_option) THEN ' WITH ADMIN OPTION' END`;
  return `SELECT rolname AS role, pg_get_userbyid(roleid) AS group, format('GRANT %s TO %I%s', roleid::regrole, rolname, ${options}) AS give,
      format('REVOKE %s FROM %I CASCADE', roleid::regrole, rolname) AS take
    FROM pg_auth_members m JOIN pg_roles r ON r.oid = member WHERE rolname = ANY ($1) GROUP BY roleid, rolname`;
}

/** These are stored as lists of quoted names, and each item needs quotes of its own. */
const LISTS = /^(search_path|temp_tablespaces|(local|session)_preload_libraries)$/;

const SETTINGS = `
  SELECT rolname AS role, setdatabase <> 0 AS "isLocal", setting
  FROM pg_db_role_setting LEFT JOIN pg_roles r ON r.oid = setrole LEFT JOIN pg_database d ON d.oid = setdatabase, unnest(setconfig) setting
  WHERE (setdatabase = 0 OR datname = current_database()) AND (setrole = 0 OR rolname = ANY ($1) AND rolname <> $2)
    AND setting <> '${CLOSED_SETTING}' AND (setrole <> 0 OR setdatabase <> 0 OR $3) ORDER BY setdatabase <> 0`;

/** What ALTER ROLE ALL has set on the source becomes a setting of the database, so that it affects no other. */
async function settingsOn(
  server: ImportServer,
  { database, roles, mover }: RightsScope,
): Promise<readonly RoleRight[]> {
  const found = await server.rows<{ role: string | null; isLocal: boolean; setting: string }>(
    database,
    SETTINGS,
    roles,
    mover,
    server.side === 'source',
  );
  const rights = found.map(({ role, isLocal, setting }): RoleRight => {
    const [, name = '', value = ''] = /^([^=]*)=(.*)$/s.exec(setting) ?? [];
    return settingRight(database, name, value, { role, isLocal });
  });
  return [...new Map(rights.map((right) => [right.text, right])).values()];
}

/** By default, a setting for all roles in the database. */
export function settingRight(
  database: string,
  name: string,
  value: string,
  { role = null, isLocal = true }: { role?: string | null; isLocal?: boolean } = {},
): RoleRight {
  const items = LISTS.test(name)
    ? [...value.matchAll(/"((?:[^"]|"")*)"|[^,\s]+/g)].map(
        ([plain, quoted]) => quoted?.replaceAll('""', '"') ?? plain,
      )
    : [value];
  const isGlobal = role !== null && !isLocal;
  const alter = `ALTER ${[role !== null && `ROLE ${ident(role)}`, !isGlobal && `DATABASE ${ident(database)}`].filter(Boolean).join(' IN ')}`;
  const text = `${alter} SET ${ident(name.toLowerCase())}`;
  return {
    text,
    give: `${text} = ${items.map(literal).join() || "''"}`,
    take: `${alter} RESET ${ident(name)}`,
    role: isGlobal ? role : null,
  };
}

/** Each catalog with owners, and the prefix of its columns. */
const OWNED = {
  namespace: 'nsp',
  class: 'rel',
  type: 'typ',
  proc: 'pro',
  operator: 'opr',
  opclass: 'opc',
  opfamily: 'opf',
  collation: 'coll',
  conversion: 'con',
  ts_config: 'cfg',
  ts_dict: 'dict',
  statistic_ext: 'stx',
  language: 'lan',
  foreign_data_wrapper: 'fdw',
  foreign_server: 'srv',
  event_trigger: 'evt',
};

/**
 * Indexes and row types follow their table, and so may a sequence. What a superuser owns of an extension, and what
 * only a superuser can own, belongs to the cluster's superuser.
 */
const OWNERS = `
  (SELECT format('ALTER %s %s OWNER TO %s', ${OBJECT_KEYWORD}, identity, owner::regrole) AS give, NULL AS take, NULL AS role
  FROM (${Object.entries(OWNED)
    .map(
      ([catalog, prefix]) =>
        `SELECT tableoid, oid, ${prefix}owner FROM pg_${catalog} WHERE oid >= 16384 OR oid = to_regnamespace('public')`,
    )
    .join(' UNION ALL ')}) o (catalog, object, owner), pg_identify_object(catalog, object, 0)
  WHERE type <> 'index' AND coalesce(schema, CASE type WHEN 'schema' THEN name END, '') !~ '^(pg_|(information_schema|${OWN})$)'
    AND NOT (type IN ('event trigger', 'foreign-data wrapper') AND owner IN ${SUPERUSERS})
    AND NOT EXISTS (SELECT FROM pg_depend WHERE (classid, objid, objsubid) = (catalog, object, 0)
      AND (deptype = 'i' OR deptype = 'e' AND owner IN ${SUPERUSERS}))
  ORDER BY type = 'sequence')
  UNION ALL SELECT format('ALTER DATABASE %I %s', $1::text, unnest(ARRAY['OWNER TO ' || datdba::regrole, 'CONNECTION LIMIT ' || datconnlimit])), NULL, NULL
  FROM pg_database WHERE datname = current_database()`;

const GRANTED_SCHEMAS = `(${SCHEMAS} UNION SELECT 'pg_catalog'::regnamespace)`;

/** For each object: its row, what stands before GRANT and after the privilege, its ACL, and the ACL of a new object. */
const ACLS = `
  SELECT tableoid, oid, 0, '', 'ON ' || CASE relkind WHEN 'S' THEN 'SEQUENCE ' ELSE '' END || oid::regclass, relacl,
    acldefault(CASE relkind WHEN 'S' THEN 's' ELSE 'r' END::"char", relowner) FROM pg_class WHERE relnamespace IN ${GRANTED_SCHEMAS}
  UNION ALL SELECT c.tableoid, oid, attnum, '', format('(%I) ON %s', attname, oid::regclass), attacl, NULL
    FROM pg_attribute JOIN pg_class c ON oid = attrelid WHERE relnamespace IN ${GRANTED_SCHEMAS} AND NOT attisdropped
  UNION ALL SELECT tableoid, oid, 0, '', 'ON ROUTINE ' || oid::regprocedure, proacl, acldefault('f', proowner) FROM pg_proc WHERE pronamespace IN ${GRANTED_SCHEMAS}
  UNION ALL SELECT tableoid, oid, 0, '', 'ON TYPE ' || oid::regtype, typacl, acldefault('T', typowner) FROM pg_type WHERE typnamespace IN ${GRANTED_SCHEMAS}
  UNION ALL SELECT 0, oid, 0, '', format('ON SCHEMA %I', nspname), nspacl, acldefault('n', nspowner) FROM pg_namespace WHERE oid IN ${SCHEMAS}
  UNION ALL SELECT tableoid, oid, 0, '', format('ON LANGUAGE %I', lanname), lanacl, acldefault('l', lanowner) FROM pg_language
  UNION ALL SELECT tableoid, oid, 0, '', format('ON FOREIGN DATA WRAPPER %I', fdwname), fdwacl, acldefault('F', fdwowner) FROM pg_foreign_data_wrapper
  UNION ALL SELECT tableoid, oid, 0, '', format('ON FOREIGN SERVER %I', srvname), srvacl, acldefault('S', srvowner) FROM pg_foreign_server
  UNION ALL SELECT 0, oid, 0, '', format('ON DATABASE %I', $1::text), datacl, acldefault('d', datdba) FROM pg_database WHERE datname = current_database()
  UNION ALL SELECT 0, oid, 0, format('ALTER DEFAULT PRIVILEGES FOR ROLE %s %s', defaclrole::regrole, 'IN SCHEMA ' || nullif(defaclnamespace, 0)::regnamespace || ' '),
    'ON ' || CASE defaclobjtype WHEN 'r' THEN 'TABLES' WHEN 'S' THEN 'SEQUENCES' WHEN 'f' THEN 'FUNCTIONS' WHEN 'T' THEN 'TYPES' WHEN 'n' THEN 'SCHEMAS' ELSE 'LARGE OBJECTS' END,
    defaclacl, CASE defaclnamespace WHEN 0 THEN acldefault(replace(defaclobjtype::text, 'S', 's')::"char", defaclrole) END FROM pg_default_acl`;

/** These hold in all databases, so only those of the source's roles count. */
const PARAMETER_ACLS = `SELECT 0, oid, 0, '', format('ON PARAMETER %I', parname),
  ARRAY(SELECT item FROM unnest(paracl) item WHERE (SELECT bool_or(pg_get_userbyid(grantee) = ANY (imported)) FROM aclexplode(ARRAY[item]))), NULL
  FROM pg_parameter_acl, roles`;

/**
 * Only what differs from the privileges of a new object, because those differ between versions. The objects of PostgreSQL
 * and of extensions may have another owner on each side. For CONNECT, see connect-rights.ts.
 */
function privileges(sourceVersion: number): string {
  const items = (acl: string): string =>
    `(SELECT grantee, privilege_type, bool_or(is_grantable) AS is_grantable, min(ordinality) AS place
      FROM aclexplode(CASE WHEN cardinality(${acl}) > 0 THEN ${acl} END) WITH ORDINALITY WHERE initprivs IS NULL OR grantee <> grantor GROUP BY 1, 2)`;
  return `
    WITH roles AS (SELECT $2::text[] AS imported)
    SELECT CASE WHEN place IS NULL THEN revoking ELSE granting END AS give, CASE WHEN place IS NULL THEN granting ELSE revoking END AS take,
      privilege_type = 'ALTER SYSTEM' AS "isUnlimited", CASE WHEN target LIKE 'ON PARAMETER %' THEN pg_get_userbyid(grantee) END AS role
    FROM (${ACLS} ${sourceVersion >= 15 ? `UNION ALL ${PARAMETER_ACLS}` : ''}) o (catalog, object, part, prefix, target, acl, usual)
      LEFT JOIN pg_init_privs ON (classoid, objoid, objsubid) = (catalog, object, part),
      LATERAL (SELECT grantee, privilege_type, coalesce(has.is_grantable, had.is_grantable) AS is_grantable, has.place
        FROM ${items('acl')} has FULL JOIN ${items('coalesce(initprivs, usual)')} had USING (grantee, privilege_type)
        WHERE has.is_grantable IS DISTINCT FROM had.is_grantable) changed,
      coalesce(nullif(grantee, 0)::regrole::text, 'PUBLIC') role,
      format('%sGRANT %s %s TO %s%s', prefix, privilege_type, target, role, CASE WHEN is_grantable THEN ' WITH GRANT OPTION' END) granting,
      format('%sREVOKE %s %s FROM %s CASCADE', prefix, privilege_type, target, role) revoking
    WHERE acl IS NOT NULL AND acl IS DISTINCT FROM initprivs AND privilege_type <> 'CONNECT' AND role <> '${WORKER}'
      ${sourceVersion >= 17 ? '' : `AND privilege_type <> 'MAINTAIN'`}
    ORDER BY part > 0, place NULLS FIRST`;
}

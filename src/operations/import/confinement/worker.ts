import { FUNCTIONS, ofUsers, RELATIONS, SCHEMAS, SERVER_VERSION, TABLES } from '../schema/catalog.js';
import { type ImportServer, literal, OWN, rejectionOf, WORKER } from '../servers.js';

/**
 * Checks, indexes, generated columns, domains and casts run code that a role of the source has chosen. Even a SELECT does,
 * because the planner evaluates their constant calls. So the role WORKER restores, applies and reads in the cluster.
 * If the import's role is a superuser on the source, a role of that name applies the changes of the way back too.
 *
 * It may use all imported objects, and is a member of their owners, except of those that are a way to a superuser.
 */

/** The roles that are a superuser, belong to pgcm, or can get that far. Before PostgreSQL 16, CREATEROLE can. */
export const PRIVILEGED_ROLES = `(WITH RECURSIVE privileged (id) AS (
    SELECT oid FROM pg_roles WHERE rolsuper OR rolreplication OR rolcreaterole AND ${SERVER_VERSION} < 160000
      OR rolname ~ '^(pgcm|pg_.*_server_|pg_(read|write)_all_data)' AND rolname <> '${WORKER}'
    UNION SELECT member FROM pg_auth_members JOIN privileged ON roleid = id WHERE pg_get_userbyid(member) <> '${WORKER}')
  TABLE privileged)`;

const superusers = new WeakMap<ImportServer, boolean>();

/** Whether pgcm's sessions are a superuser's. It asks once, because clients may be waiting. */
export async function isSuperuser(server: ImportServer, database: string): Promise<boolean> {
  if (server.side === 'cluster') return true;
  const found = superusers.get(server) ?? (await server.value(database, 'SHOW is_superuser')) === 'on';
  superusers.set(server, found);
  return found;
}

/** Runs each statement that the query returns. */
export const executing = (query: string): string =>
  `DO ${literal(`DECLARE statement text; BEGIN FOR statement IN ${query} LOOP EXECUTE statement; END LOOP; END`)}`;

/** A subscription's owner needs LOGIN. A role can set its own password, but not when that expires. */
const CREATION = `SELECT 'CREATE ROLE ${WORKER} LOGIN BYPASSRLS VALID UNTIL ''epoch''' WHERE to_regrole('${WORKER}') IS NULL`;

const GROUPS = `(SELECT roleid FROM pg_auth_members WHERE member = '${WORKER}'::regrole)`;

const leaving = (roles: string): string =>
  `SELECT format('REVOKE %s FROM ${WORKER}', roleid::regrole) FROM ${GROUPS} g WHERE roleid IN ${roles}`;

const JOINING = `SELECT format('GRANT %I TO ${WORKER}', rolname) FROM pg_roles r, pg_database d
  WHERE datname = current_database() AND rolname <> '${WORKER}' AND rolname !~ '^pg_'
    AND (r.oid = datdba OR r.oid IN (SELECT refobjid FROM pg_shdepend WHERE dbid = d.oid AND deptype = 'o'))
    AND r.oid NOT IN ${GROUPS} AND r.oid NOT IN ${PRIVILEGED_ROLES}`;

const granting = (privilege: string, kind: string, name: string, from: string, check = kind): string =>
  `SELECT format('GRANT %s ON ${kind} %s TO ${WORKER}', ${privilege}, ${name}) FROM ${from}
     AND NOT has_${check}_privilege('${WORKER}', oid, ${privilege})`;

/** The use of all schemas, and the creation of objects in those that meet the condition. */
export const schemaGrants = (condition: string): string =>
  granting(
    'p',
    'schema',
    'oid::regnamespace',
    `pg_namespace, unnest('{USAGE,CREATE}'::text[]) p WHERE oid IN ${SCHEMAS} AND (p = 'USAGE' OR ${condition})`,
  );

const ACTS_AS_OWNER = `pg_has_role('${WORKER}', relowner, 'USAGE')`;

/** What memberships do not give: an owner may be privileged, or lack a privilege. */
const GRANTS = [
  // A switch takes this one from PUBLIC and from the owners.
  `SELECT format('GRANT CONNECT ON DATABASE %I TO ${WORKER}', datname) FROM pg_database
   WHERE datname = current_database() AND NOT EXISTS (SELECT FROM aclexplode(datacl) WHERE grantee = '${WORKER}'::regrole)`,
  schemaGrants(`oid IN (SELECT relnamespace FROM pg_class WHERE ${ACTS_AS_OWNER})`),
  granting(
    'p',
    'table',
    'oid::regclass',
    `${RELATIONS} c, unnest('{SELECT,INSERT,UPDATE,DELETE,TRUNCATE,REFERENCES,TRIGGER}'::text[]) p
     WHERE relkind IN ('r', 'p') AND (p <> 'TRIGGER' OR ${ACTS_AS_OWNER})`,
  ),
  granting(`'USAGE'`, 'type', 'oid::regtype', `${ofUsers('pg_type', 'typnamespace')} t WHERE typarray <> 0`),
  granting(`'USAGE'`, 'language', 'quote_ident(lanname)', 'pg_language WHERE lanpltrusted'),
  // The other functions can do more than their caller.
  granting(
    `'EXECUTE'`,
    'routine',
    'oid::regprocedure',
    `${FUNCTIONS} p WHERE (prorettype = 'trigger'::regtype
       OR NOT prosecdef AND prolang IN (SELECT oid FROM pg_language WHERE lanpltrusted))`,
    'function',
  ),
].join(' UNION ALL ');

/** Creates the role, and gives it what it lacks in this database. Call this after a change of the rights. */
export async function equipWorker(server: ImportServer, database: string): Promise<void> {
  await server.rows(
    database,
    [CREATION, leaving(PRIVILEGED_ROLES), JOINING, GRANTS].map(executing).join(';'),
  );
}

/** Call this before these roles become privileged. */
export async function leaveRoles(
  server: ImportServer,
  database: string,
  names: readonly string[],
): Promise<void> {
  const roles = `(SELECT oid FROM pg_roles WHERE rolname = ANY (ARRAY[${names.map(literal).join()}]::text[]))`;
  await server.rows(database, executing(leaving(roles)));
}

/** Takes back its privileges in this database. It owns objects only after an interrupted copy. */
export async function dismissWorker(server: ImportServer, database: string): Promise<void> {
  await server.rows(
    database,
    executing(`SELECT format('REASSIGN OWNED BY ${WORKER} TO %s; DROP OWNED BY ${WORKER}', datdba::regrole)
      FROM pg_database WHERE datname = current_database() AND to_regrole('${WORKER}') IS NOT NULL`),
  );
}

/** Call this when the source's subscriptions are gone. Another cluster's import may still need the role. */
export async function removeFromSource(source: ImportServer, databases: readonly string[]): Promise<void> {
  const [first = ''] = databases;
  if (
    !(await source.has(first, `pg_roles WHERE rolname = '${WORKER}'`)) ||
    !(await isSuperuser(source, first))
  )
    return;
  const isNeeded = await source.has(first, `pg_subscription WHERE subowner = '${WORKER}'::regrole`);
  for (const database of databases) {
    await source.rows(database, `DROP FUNCTION IF EXISTS ${OWN}.guard CASCADE`);
    await rejectionOf(source.rows(database, `DROP SCHEMA IF EXISTS ${OWN}`));
    if (!isNeeded) await dismissWorker(source, database);
  }
  if (!isNeeded) await rejectionOf(source.rows(first, `DROP ROLE ${WORKER}`));
}

/**
 * Before PostgreSQL 16, a subscription's owner could point it at the local socket, where a superuser needs no password.
 * And only a superuser can become its owner, which nobody sees outside of this transaction.
 */
const HANDOVER = `CREATE SCHEMA IF NOT EXISTS ${OWN};
  CREATE OR REPLACE FUNCTION ${OWN}.guard() RETURNS event_trigger LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$ BEGIN
    IF pg_has_role(to_regrole('${WORKER}'), 'MEMBER') AND NOT (SELECT rolsuper FROM pg_roles WHERE rolname = current_user) THEN
      RAISE insufficient_privilege USING MESSAGE = 'only a superuser may change the subscription of an import';
    END IF; END $$;
  DROP EVENT TRIGGER IF EXISTS ${OWN};
  CREATE EVENT TRIGGER ${OWN} ON ddl_command_start WHEN TAG IN ('ALTER SUBSCRIPTION', 'DROP SUBSCRIPTION') EXECUTE FUNCTION ${OWN}.guard();
  ALTER EVENT TRIGGER ${OWN} ENABLE ALWAYS;
  ALTER ROLE ${WORKER} SUPERUSER; ALTER SUBSCRIPTION ${OWN} OWNER TO ${WORKER}; ALTER ROLE ${WORKER} NOSUPERUSER`;

/** Gives it the subscription, which must be disabled. The source may admit pgcm without a password. */
export async function handOverSubscription(server: ImportServer, database: string): Promise<void> {
  const exempt = `ALTER SUBSCRIPTION ${OWN} SET (password_required = false);`;
  await server.rows(database, `${(await server.version(database)) >= 16 ? exempt : ''} ${HANDOVER}`);
}

/**
 * Since PostgreSQL 16, a subscription acts as the owner of each table, unless one of them is among these.
 * @param role the owner of the subscription
 */
export const restrictedTables = (role: string): string =>
  `${TABLES} c, unnest('{SELECT,INSERT,UPDATE,DELETE,TRUNCATE}'::text[]) privilege
   WHERE relforcerowsecurity OR NOT has_table_privilege(relowner, oid, privilege) OR NOT pg_has_role(${literal(role)}, relowner, 'SET')`;

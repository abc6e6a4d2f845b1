import { z } from 'zod';
import { HOST_ROLE, PROXY_ROLE } from '../../../domain/cluster/host-logins.js';
import { ROLE_MARK } from '../../../domain/cluster/services.js';
import { isTrustedOwner } from '../../../domain/routing/session-settings.js';
import { textOf, type Session } from '../client/connection.js';
import { LOGINS_REVISION, PRIVILEGED_ROLES } from '../roles/served-clients.js';
import { RULE_METHOD } from '../roles/rules-function.js';
import { askingIn, askNames } from '../roles/site-rules.js';
import { aroundRules, read, rulesIn } from '../settings/spec-files.js';

/** What `pgcm database` needs to know about the primary. It has no password hashes, and no options of rules. */

const names = z.array(z.string());

const role = z.object({
  name: z.string(),
  /** What pgcm has made the role for. Null if pgcm has not made it. */
  madeAs: z.string().nullable(),
  /** Whether pgcm has yet to give it its first password. */
  isNew: z.boolean(),
  /** It has LOGIN and a password. */
  logsIn: z.boolean(),
  /** Whether pgcm.clients() lists it. */
  isOffered: z.boolean(),
  isPrivileged: z.boolean(),
  /** It has SUPERUSER or REPLICATION. */
  isSystem: z.boolean(),
  isExpired: z.boolean(),
  validUntil: z.string().nullable(),
  connectionLimit: z.number(),
  /** From ALTER ROLE ... SET. The database is empty if the setting applies in all. */
  settings: z.array(z.object({ database: z.string(), name: z.string(), value: z.string() })),
});

const database = z.object({
  name: z.string(),
  owner: z.string(),
  isTemplate: z.boolean(),
  /** Whether every role may connect. */
  isOpen: z.boolean(),
  /** It is as `createService` leaves it before its last transaction. */
  isUnfinished: z.boolean(),
  /** The owner, and those that were granted CONNECT. */
  roles: names,
  bytes: z.number().nullable(),
});

const rule = z.object({
  line: z.number(),
  type: z.string(),
  databases: names,
  users: names,
  address: z.string(),
  netmask: z.string(),
  method: z.string(),
  /** Whether it comes from `pgcm config`. */
  isInSpec: z.boolean(),
});

/** The hosts whose proxies are connected now. */
const hostSession = z.object({ role: z.string(), address: z.string() });

const sets = z.array(z.tuple([z.string(), names]));

export const databaseSurvey = z.object({
  revision: z.number(),
  roles: z.array(role),
  databases: z.array(database),
  rulesFile: z.string(),
  rules: z.array(rule),
  /** What the groups and patterns in the rules stand for. Missing if there are none, and in release 0.7.0. */
  names: z.object({ members: sets, matching: sets }).optional(),
  hosts: z.array(hostSession),
  /** The list of each host's role, as JSON. */
  lists: z.record(z.string(), z.string().nullable()),
});

export type DatabaseSurvey = z.infer<typeof databaseSurvey>;
export type SurveyedRole = z.infer<typeof role>;
export type SurveyedDatabase = z.infer<typeof database>;
export type SurveyedRule = z.infer<typeof rule>;

const roles = (offered: string): string => `
  SELECT rolname::text AS name, substring(note FROM '^${ROLE_MARK}([^,]+)') AS "madeAs",
    coalesce(note ~ '^${ROLE_MARK}[^,]+$', false) AS "isNew",
    rolcanlogin AND rolpassword IS NOT NULL AS "logsIn",
    rolname::text IN (${offered}) IS TRUE AS "isOffered",
    rolname::text IN (SELECT name FROM (${PRIVILEGED_ROLES}) AS privileged) AS "isPrivileged",
    rolsuper OR rolreplication AS "isSystem", rolvaliduntil <= now() IS TRUE AS "isExpired",
    rolvaliduntil::text AS "validUntil", rolconnlimit AS "connectionLimit",
    (SELECT coalesce(json_agg(json_build_object('database', coalesce(datname::text, ''),
       'name', split_part(one, '=', 1), 'value', substr(one, strpos(one, '=') + 1))), '[]')
     FROM pg_db_role_setting LEFT JOIN pg_database d ON d.oid = setdatabase, unnest(setconfig) AS one
     WHERE setrole = r.oid) AS settings
  FROM pg_authid r, shobj_description(r.oid, 'pg_authid') AS note WHERE rolname !~ '^pg_' ORDER BY 1`;

const databases = (withSizes: boolean): string => `
  SELECT datname::text AS name, pg_get_userbyid(datdba)::text AS owner, datistemplate AS "isTemplate",
    datallowconn AND has_database_privilege('public', oid, 'CONNECT') AS "isOpen",
    datconnlimit = 0 AND datacl IS NULL AS "isUnfinished",
    ARRAY(SELECT pg_get_userbyid(datdba)::text UNION SELECT pg_get_userbyid(grantee)::text FROM aclexplode(datacl)
          WHERE privilege_type = 'CONNECT' AND grantee <> 0 ORDER BY 1) AS roles,
    ${withSizes ? 'pg_database_size(oid)::float8' : 'NULL'} AS bytes
  FROM pg_database ORDER BY 1`;

/** Since PostgreSQL 16, a rule can be in an included file. */
const RULES = `
  SELECT line_number AS line, type, database AS databases, user_name AS users, coalesce(address, '') AS address,
    coalesce(netmask, '') AS netmask, ${RULE_METHOD} AS method,
    coalesce(to_jsonb(r) ->> 'file_name' = current_setting('hba_file'), true) AS "isInMainFile"
  FROM pg_hba_file_rules r WHERE type IS NOT NULL`;

/** The probe of each proxy keeps a session, which shows the address at which PostgreSQL sees that host's PgBouncers. */
export async function hostSessions(session: Session): Promise<DatabaseSurvey['hosts']> {
  const rows = await session.query(`
    SELECT DISTINCT usename::text AS role, host(client_addr) AS address FROM pg_stat_activity
    WHERE (usename ~ '${HOST_ROLE.source}' OR usename = '${PROXY_ROLE}') AND client_addr IS NOT NULL`);
  return z.array(hostSession).parse(rows);
}

export async function surveyRoles(session: Session): Promise<readonly SurveyedRole[]> {
  // The function of an ordinary role must never run with the rights of a superuser.
  const [clients] = await session.query(
    `SELECT ${isTrustedOwner('proowner')} AS trusted FROM pg_proc WHERE oid = to_regprocedure('pgcm.clients()')`,
  );
  const offered = clients?.['trusted'] === true ? 'SELECT name::text FROM pgcm.clients()' : 'NULL';
  return z.array(role).parse(await session.query(roles(offered)));
}

export async function surveyDatabases(
  session: Session,
  withSizes = false,
): Promise<readonly SurveyedDatabase[]> {
  return z.array(database).parse(await session.query(databases(withSizes)));
}

export async function loginsRevision(session: Session): Promise<number> {
  const [row] = await session.query(`SELECT (${LOGINS_REVISION}) AS revision`);
  return Number(row?.['revision'] ?? 0);
}

export async function rulesFileOf(
  session: Session,
): Promise<{ readonly path: string; readonly text: string }> {
  const path = textOf((await session.query('SHOW hba_file'))[0]?.['hba_file']);
  return { path, text: (await read(path)).toString() };
}

export async function survey(session: Session, withSizes: boolean): Promise<DatabaseSurvey> {
  const { path, text } = await rulesFileOf(session);
  // The line of the mark that begins the rules of the spec.
  const start = aroundRules(text)[0].split('\n').length;
  const end = start + rulesIn(text).length;
  const rules = (await session.query(RULES)).map((row) => ({
    ...row,
    isInSpec: row['isInMainFile'] === true && Number(row['line']) > start && Number(row['line']) <= end,
  }));
  const found = await askNames(askingIn(session), z.array(rule).parse(rules));
  const listed = (all: ReadonlyMap<string, ReadonlySet<string>>): z.infer<typeof sets> =>
    [...all].map(([key, set]) => [key, [...set]]);
  const lists = await session.query(
    `SELECT rolname::text AS role, shobj_description(oid, 'pg_authid') AS list FROM pg_authid WHERE rolname ~ '${HOST_ROLE.source}'`,
  );
  return databaseSurvey.parse({
    revision: await loginsRevision(session),
    roles: await surveyRoles(session),
    databases: await surveyDatabases(session, withSizes),
    rulesFile: path,
    rules,
    names: found && { members: listed(found.members), matching: listed(found.matching) },
    hosts: await hostSessions(session),
    lists: Object.fromEntries(lists.map((row) => [textOf(row['role']), row['list']])),
  });
}

import {
  HOST_ROLE,
  PROXY_ROLE,
  withHostRoles,
  type HostLogin,
  type HostLogins,
} from '../../../domain/cluster/host-logins.js';
import { describeError } from '../../../domain/errors.js';
import { FUNCTION_SETTINGS, HAS_FUNCTION_SETTINGS } from '../../../domain/routing/session-settings.js';
import { textOf, type Row, type Session } from '../client/connection.js';
import { quoteText } from '../settings/settings.js';
import { edit } from '../settings/spec-files.js';
import { CREATE_RULES_FUNCTION, HAS_ACCESS_RULES } from './rules-function.js';
import { SERVED_CLIENTS } from './served-clients.js';
import { ofStatistics, STATISTICS_STATE } from './statistics-function.js';

/** Each proxy asks the primary every second. Its role cannot turn the log off by itself. A write would still be logged. */
export const quietSettings = (role: string): string => `
  ALTER ROLE ${role} SET log_statement = 'mod';
  ALTER ROLE ${role} SET log_duration = off;
  ALTER ROLE ${role} SET log_min_duration_statement = -1;
  ALTER ROLE ${role} SET pgaudit.log = 'write, ddl, role';
  ALTER ROLE ${role} SET pg_stat_statements.track = none;`;

const IS_HOST_ROLE = `rolname ~ '${HOST_ROLE.source}'`;

/** SQL that ends the logins of all hosts' roles, in data that has come from another cluster. */
export const DISOWN_HOST_ROLES = `
  DO $$ DECLARE one name; BEGIN
    FOR one IN SELECT rolname FROM pg_roles WHERE ${IS_HOST_ROLE} OR rolname = '${PROXY_ROLE}' LOOP
      EXECUTE format('ALTER ROLE %I NOLOGIN PASSWORD NULL', one);
    END LOOP;
  END $$`;

export const HOST_ROLE_NAMES = `SELECT rolname FROM pg_roles WHERE ${IS_HOST_ROLE} ORDER BY 1`;

const SERVER = `
  SELECT pg_is_in_recovery() AS is_standby, current_setting('hba_file') AS rules,
    (SELECT rolcanlogin FROM pg_authid WHERE rolname = '${PROXY_ROLE}') AS has_shared_login,
    (SELECT rolpassword IS NOT NULL FROM pg_authid WHERE rolname = '${PROXY_ROLE}') AS has_shared_password,
    has_function_privilege(to_regrole('${PROXY_ROLE}'), to_regprocedure('pgcm.clients()'), 'EXECUTE') AS is_unfiltered,
    to_regprocedure('pgcm.client_rules()') IS NOT NULL AS offers_rules, ${HAS_ACCESS_RULES} AS has_access_rules,
    (SELECT ${HAS_FUNCTION_SETTINGS} IS NOT TRUE
     FROM pg_proc WHERE oid = to_regprocedure('pgcm.client_rules()')) AS rules_lack_settings,
    (SELECT prosrc = ${quoteText(SERVED_CLIENTS)} AND ${HAS_FUNCTION_SETTINGS}
       AND has_function_privilege(to_regrole('${PROXY_ROLE}'), oid, 'EXECUTE')
     FROM pg_proc WHERE oid = to_regprocedure('pgcm.served_clients()')) AS has_filter,
    ${STATISTICS_STATE}`;

/** The list comes as bytes, which do not depend on the encoding of the database. */
const ROLES = `
  SELECT rolname::text AS name, rolpassword AS hash, rolcanlogin AS logs_in,
    encode(convert_to(shobj_description(oid, 'pg_authid'), 'SQL_ASCII'), 'hex') AS list,
    pg_has_role(oid, '${PROXY_ROLE}', 'MEMBER') AS is_member,
    CASE WHEN NOT rolcanlogin THEN EXISTS (
      SELECT FROM pg_shdepend WHERE refclassid = 'pg_authid'::regclass AND refobjid = pg_authid.oid) END AS has_objects
  FROM pg_authid WHERE ${IS_HOST_ROLE}`;

/** Rules that restrict the group itself but not its members. They come from files that pgcm does not edit. */
const MISSED_REFUSALS = `
  SELECT format('line %s of %s', line_number, coalesce(to_jsonb(r) ->> 'file_name', current_setting('hba_file'))) AS place
  FROM pg_hba_file_rules r
  WHERE type <> 'local' AND '${PROXY_ROLE}' = ANY (user_name) AND NOT user_name && '{all,+${PROXY_ROLE}}'
    AND (auth_method NOT IN ('scram-sha-256', 'md5', 'password', 'trust') OR options IS NOT NULL)`;

const CREATE_FILTER = `
  CREATE OR REPLACE FUNCTION pgcm.served_clients(OUT name text, OUT secret text) RETURNS SETOF record
    LANGUAGE plpgsql STABLE SECURITY DEFINER ${FUNCTION_SETTINGS} AS ${quoteText(SERVED_CLIENTS)};
  REVOKE ALL ON FUNCTION pgcm.served_clients() FROM PUBLIC;
  GRANT EXECUTE ON FUNCTION pgcm.served_clients() TO ${PROXY_ROLE}`;

/** The statements have hashes, which the log must not show. A new standby may need its role before it confirms commits. */
export const WRITING = [
  ...['default_transaction_read_only = off', 'synchronous_commit = local', `lock_timeout = '200ms'`],
  ...['log_statement = none', 'log_min_duration_statement = -1', 'log_min_error_statement = panic'],
  'pg_stat_statements.track = none',
].map((setting) => `SET ${setting};`);

/** One transaction. */
interface RoleChange {
  /** For example: `create the role x`. */
  readonly what: string;
  readonly sql: string;
}

export interface KeptRoles {
  readonly done: readonly string[];
  readonly problems: readonly string[];
}

/**
 * Makes the hosts' roles in this PostgreSQL match `logins`, whatever it had before. A standby only terminates sessions.
 * A host can lock its own role, so one change that fails does not hold up the others. Needs a superuser.
 */
export async function keepHostRoles(
  session: Session,
  logins: HostLogins,
  mayWrite: boolean,
): Promise<KeptRoles> {
  const [server = {}] = await session.query(SERVER);
  const [done, problems] = [[] as string[], [] as string[]];
  // `pgcm init` has yet to create the group.
  if (server['has_shared_login'] === null) return { done, problems };
  const wanted = logins.hosts.filter(({ hash }) => hash !== undefined);
  const kept = wanted.map(({ role }) => role).join();
  const terminate = (): Promise<unknown> =>
    session.query(`
      SELECT pg_terminate_backend(pid) FROM pg_stat_activity
      WHERE usename ~ '${HOST_ROLE.source}' AND usename <> ALL ('{${kept}}')
         OR usename = '${PROXY_ROLE}' AND ${logins.isSharedClosed}`);
  await terminate();
  try {
    if (await edit(textOf(server['rules']), withHostRoles)) {
      await session.query('SELECT pg_reload_conf()');
      done.push(`extend the rules for ${PROXY_ROLE} in pg_hba.conf to its members`);
    }
  } catch (error) {
    problems.push(`extend the rules for ${PROXY_ROLE} in pg_hba.conf: ${describeError(error)}`);
  }
  if (!mayWrite || server['is_standby'] === true) return { done, problems };
  const found = new Map((await session.query(ROLES)).map((row) => [textOf(row['name']), row]));
  const names = new Set(wanted.map(({ role }) => role));
  const isNew = ({ role, state }: HostLogin): boolean => state === 'shared' && !found.has(role);
  const missed = wanted.some(isNew) ? await session.query(MISSED_REFUSALS) : [];
  for (const { place } of missed)
    problems.push(
      `create the role of a host: the rule in ${textOf(place)} would not restrict it. Write +${PROXY_ROLE} for ${PROXY_ROLE} there, and run: pgcm reload`,
    );
  const changes = [
    ...[...found].flatMap(([role, row]) => (names.has(role) ? [] : revoking(role, row))),
    ...ofGroup(server, logins),
    ...wanted.flatMap((login) =>
      missed.length > 0 && isNew(login) ? [] : admitting(login, found.get(login.role)),
    ),
  ];
  if (changes.length === 0) return { done, problems };
  await session.query(WRITING.join(''));
  for (const { what, sql } of changes) {
    await session.query(sql).then(
      () => done.push(what),
      (error: unknown) => problems.push(`${what}: ${describeError(error)}`),
    );
  }
  // A host may have logged in again meanwhile.
  await terminate();
  return { done, problems };
}

function ofGroup(server: Row, { isSharedClosed }: HostLogins): readonly RoleChange[] {
  const isShared = server['has_shared_login'] === true;
  const closing = { what: `end the shared login ${PROXY_ROLE}`, sql: shutOut(PROXY_ROLE) };
  const offering = { what: 'create pgcm.client_rules() and pgcm.access_rules()', sql: CREATE_RULES_FUNCTION };
  const lacksRules = server['offers_rules'] === true ? server['has_access_rules'] !== true : isSharedClosed;
  const pinning = {
    what: "make pgcm.client_rules() independent of the planner's settings",
    sql: `ALTER FUNCTION pgcm.client_rules() ${FUNCTION_SETTINGS}`,
  };
  const hiding = {
    what: 'keep the hosts from calling pgcm.clients() without the filter',
    sql: `REVOKE ALL ON FUNCTION pgcm.clients() FROM PUBLIC, ${PROXY_ROLE}`,
  };
  return [
    ...(server['has_filter'] === true ? [] : [{ what: 'create pgcm.served_clients()', sql: CREATE_FILTER }]),
    ...ofStatistics(server),
    ...(server['rules_lack_settings'] === true ? [pinning] : []),
    ...((isSharedClosed || !isShared) && server['is_unfiltered'] === true ? [hiding] : []),
    ...(isSharedClosed && (isShared || server['has_shared_password'] === true) ? [closing] : []),
    // A restore can go back to a time before the cluster was closed. Each PgBouncer would then keep its rules for ever.
    ...(lacksRules ? [offering] : []),
  ];
}

const shutOut = (role: string): string => `ALTER ROLE ${role} NOLOGIN PASSWORD NULL`;

/** The drop waits for the next round, because the standbys find the role's sessions by its name. */
function revoking(role: string, row: Row): readonly RoleChange[] {
  const steps = [
    // The list goes first and alone. The host cannot lock it, and gets no hash without it.
    ...(row['list'] === null
      ? []
      : [{ what: `empty the list of ${role}`, sql: `COMMENT ON ROLE ${role} IS NULL` }]),
    ...(row['logs_in'] === true ? [{ what: `revoke the login ${role}`, sql: shutOut(role) }] : []),
  ];
  if (steps.length > 0 || row['has_objects'] === true) return steps;
  return [{ what: `drop the role ${role}`, sql: `DROP ROLE ${role}` }];
}

function admitting({ role, serves, hash = '' }: HostLogin, row: Row | undefined): readonly RoleChange[] {
  const list = JSON.stringify(serves);
  const listing = `COMMENT ON ROLE ${role} IS ${quoteText(list)}`;
  const login = `LOGIN PASSWORD ${quoteText(hash)}`;
  if (row === undefined) {
    const sql = `CREATE ROLE ${role} ${login} IN ROLE ${PROXY_ROLE}; ${quietSettings(role)} ${listing}`;
    return [{ what: `create the role ${role}`, sql }];
  }
  const isListed = row['list'] === Buffer.from(list).toString('hex');
  const logsIn = row['logs_in'] === true && row['hash'] === hash;
  const joining = { what: `add ${role} to ${PROXY_ROLE}`, sql: `GRANT ${PROXY_ROLE} TO ${role}` };
  return [
    ...(isListed ? [] : [{ what: `let ${role} serve ${list}`, sql: listing }]),
    ...(logsIn ? [] : [{ what: `set the password of ${role}`, sql: `ALTER ROLE ${role} ${login}` }]),
    ...(row['is_member'] === true ? [] : [joining]),
  ];
}

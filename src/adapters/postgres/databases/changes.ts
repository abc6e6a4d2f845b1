import { escapeIdentifier as quoteName } from 'pg';
import { ROLE_MARK, rolesOfService, secondLoginOf } from '../../../domain/cluster/services.js';
import { PgcmError } from '../../../domain/errors.js';
import type { Session } from '../client/connection.js';
import { quoteText } from '../settings/settings.js';
import {
  planRetirement,
  planRotation,
  planService,
  purposeOf,
  SECOND_LOGIN,
  settingChanges,
} from './plans.js';
import { loginsRevision, surveyDatabases, surveyRoles, type SurveyedRole } from './survey.js';

/** The statements of `pgcm database`. Each function can be repeated. It needs a superuser's session on the primary. */

/**
 * A password that the command has shown must survive a failover, and a sampled transaction would log its hash. The
 * transaction keeps `QuietReads` from taking this for a read, after which it would reset the sampling.
 */
const WRITING = `
  BEGIN; SET default_transaction_read_only = off; SET synchronous_commit = on; SET lock_timeout = '10s';
  SET log_transaction_sample_rate = 0; COMMIT`;

/** Keeps the rest of the transaction out of the log and the statistics, also if it fails. */
const UNLOGGED = `
  SET LOCAL log_statement = none; SET LOCAL log_min_duration_statement = -1; SET LOCAL log_min_duration_sample = -1;
  SET LOCAL log_min_error_statement = panic; SET LOCAL debug_print_parse = off; SET LOCAL debug_print_rewritten = off;
  SET LOCAL track_activities = off; SET LOCAL pg_stat_statements.track = none`;

const marking = (role: string, madeAs: string, revision?: number): string =>
  `COMMENT ON ROLE ${quoteName(role)} IS ${quoteText(ROLE_MARK + madeAs + (revision === undefined ? '' : `, revision ${revision}`))}`;

/** Runs `work` in a transaction. Those of two commands take turns, so `roles` stays true until the commit. */
async function changingRoles<T>(
  session: Session,
  work: (roles: readonly SurveyedRole[], revision: number) => Promise<T>,
): Promise<T> {
  await session.query(WRITING);
  await session.query('BEGIN; LOCK pg_shdescription IN SHARE ROW EXCLUSIVE MODE');
  const result = await work(await surveyRoles(session), (await loginsRevision(session)) + 1);
  await session.query('COMMIT');
  return result;
}

/**
 * Creates the database, and its roles without a login. The limit of 0 keeps everybody else out until PUBLIC has lost
 * CONNECT, and marks a database whose privileges are yet to be set.
 * @param inDatabase runs statements in the new database
 */
export async function createService(
  session: Session,
  name: string,
  inDatabase: (statements: string) => Promise<unknown>,
): Promise<void> {
  const [owner, app, reader] = rolesOfService(name).map(quoteName);
  const database = quoteName(name);
  const plan = await changingRoles(session, async (roles) => {
    const found = planService(name, { roles, databases: await surveyDatabases(session) });
    for (const role of found.missingRoles)
      await session.query(`CREATE ROLE ${quoteName(role)}; ${marking(role, purposeOf(name, role) ?? '')}`);
    return found;
  });
  if (plan.database === 'ready' && plan.newRoles.length === 0) return;
  if (plan.database === 'missing')
    await session.query(`CREATE DATABASE ${database} OWNER ${owner} CONNECTION LIMIT 0`);
  const defaults = `ALTER DEFAULT PRIVILEGES FOR ROLE ${owner} GRANT`;
  await inDatabase(`${WRITING};
    DO $$ BEGIN
      IF to_regnamespace('public') IS NOT NULL THEN
        ALTER SCHEMA public OWNER TO ${owner};
        REVOKE CREATE ON SCHEMA public FROM PUBLIC;
        GRANT USAGE ON SCHEMA public TO ${app}, ${reader};
      END IF;
    END $$;
    ${defaults} USAGE ON SCHEMAS TO ${app}, ${reader};
    ${defaults} SELECT, INSERT, UPDATE, DELETE ON TABLES TO ${app};
    ${defaults} USAGE, SELECT ON SEQUENCES TO ${app};
    ${defaults} SELECT ON TABLES TO ${reader};
    ${defaults} SELECT ON SEQUENCES TO ${reader};
    REVOKE ALL ON DATABASE ${database} FROM PUBLIC;
    GRANT CONNECT, TEMPORARY ON DATABASE ${database} TO ${app};
    GRANT CONNECT ON DATABASE ${database} TO ${reader};
    ${plan.database === 'ready' ? '' : `ALTER DATABASE ${database} CONNECTION LIMIT -1`}`);
}

export interface NewLogin {
  readonly role: string;
  /** The SCRAM verifier of the password. */
  readonly verifier: string;
}

/** Whether an earlier attempt has set these passwords, although its answer was lost. */
async function areSet(session: Session, logins: readonly NewLogin[]): Promise<boolean> {
  const names = logins.map(({ role }) => quoteText(role)).join();
  const rows = await session.query(`SELECT rolpassword FROM pg_authid WHERE rolname IN (${names})`);
  return logins.every(({ verifier }) => rows.some((row) => row['rolpassword'] === verifier));
}

async function setPasswords(session: Session, logins: readonly NewLogin[]): Promise<void> {
  await session.query(UNLOGGED);
  for (const { role, verifier } of logins)
    await session.query(`ALTER ROLE ${quoteName(role)} LOGIN PASSWORD ${quoteText(verifier)}`);
}

const overtaken = (role: string): PgcmError =>
  new PgcmError('conflict', `another command has changed ${role} meanwhile`);

/** Gives the roles of a service their first passwords. @returns whether anything has changed */
export function admitService(session: Session, name: string, logins: readonly NewLogin[]): Promise<boolean> {
  return changingRoles(session, async (roles, revision) => {
    if (await areSet(session, logins)) return false;
    const { newRoles } = planService(name, { roles, databases: [] });
    for (const { role } of logins) {
      if (!newRoles.includes(role)) throw overtaken(role);
      await session.query(marking(role, purposeOf(name, role) ?? '', revision));
    }
    await setPasswords(session, logins);
    return true;
  });
}

/** PostgreSQL quotes each item of these lists, so it would take a whole list for one item. */
const QUOTED_LISTS = /^(search_path|temp_tablespaces|(local|session)_preload_libraries)$/;

function valueOf(name: string, value: string): string {
  if (!QUOTED_LISTS.test(name)) return quoteText(value);
  const items = value.match(/"(?:[^"]|"")*"|[^\s,]+/g) ?? [''];
  // Without quotes, an item is an identifier, whose case does not count.
  const plain = (item: string): string => (name.endsWith('_libraries') ? item : item.toLowerCase());
  return items
    .map((item) => quoteText(item.startsWith('"') ? item.slice(1, -1).replaceAll('""', '"') : plain(item)))
    .join(', ');
}

/** Gives the idle one of a role's two logins a password, and the settings of the other. */
export function rotateLogin(session: Session, name: string, login: NewLogin): Promise<boolean> {
  return changingRoles(session, async (roles, revision) => {
    if (await areSet(session, [login])) return false;
    const plan = planRotation(name, roles);
    const { first, second, from, to } = plan;
    if (to !== login.role) throw overtaken(name);
    const { set, reset } = settingChanges(plan);
    const alter = (database: string): string =>
      `ALTER ROLE ${quoteName(to)}${database === '' ? '' : ` IN DATABASE ${quoteName(database)}`}`;
    const statements = [
      ...(second === undefined ? [`CREATE ROLE ${quoteName(to)} IN ROLE ${quoteName(first.name)}`] : []),
      `${alter('')} CONNECTION LIMIT ${from.connectionLimit} VALID UNTIL ${quoteText(from.validUntil ?? 'infinity')}`,
      ...reset.map((one) => `${alter(one.database)} RESET ${quoteName(one.name)}`),
      ...set.map(
        (one) => `${alter(one.database)} SET ${quoteName(one.name)} = ${valueOf(one.name, one.value)}`,
      ),
      marking(secondLoginOf(first.name), SECOND_LOGIN[to === first.name ? 'older' : 'newer'], revision),
    ];
    await session.query(statements.join(';\n'));
    await setPasswords(session, [login]);
    return true;
  });
}

/** Ends the password of one of a role's two logins. */
export function retireLogin(session: Session, name: string): Promise<boolean> {
  return changingRoles(session, async (roles, revision) => {
    const { first, kept } = planRetirement(name, roles);
    if (!roles.some((role) => role.name === name && role.logsIn)) return false;
    await session.query(`
      ALTER ROLE ${quoteName(name)} NOLOGIN PASSWORD NULL;
      ${marking(secondLoginOf(first.name), SECOND_LOGIN[kept === first.name ? 'older' : 'newer'], revision)}`);
    return true;
  });
}

/** Gives the database's row a new version and no new value. Each proxy then renews its pools: see roles/login-marks.ts. */
export async function markAsChanged(session: Session, database: string): Promise<void> {
  await session.query(WRITING);
  await session.query(`ALTER DATABASE ${quoteName(database)}`);
}

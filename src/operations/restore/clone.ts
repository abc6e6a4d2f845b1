import { Pauses } from '../../adapters/postgres/archive/archive-pauses.js';
import { CREATE_CLIENTS_FUNCTION } from '../../adapters/postgres/client/clients.js';
import { textOf } from '../../adapters/postgres/client/connection.js';
import type { ServerOptions } from '../../adapters/postgres/options.js';
import { configuredValue } from '../../adapters/postgres/process/start-settings.js';
import { writeSettings, type Settings } from '../../adapters/postgres/settings/settings.js';
import { whileOpen } from './databases.js';
import type { SeparateServer } from './separate-server.js';
import { without } from '../../domain/operations/spec.js';
import { CLONE_SETTING, NO_ARCHIVE } from '../../domain/backup/backup.js';
import { PROXY_ROLE } from '../../domain/cluster/host-logins.js';
import type { RoleState } from '../../adapters/postgres/roles/role-states.js';

/** Keeps a clone from acting as the cluster that it is a copy of. Each function returns what the administrator must know. */

/** The tables in which extensions keep their schedules, with the column that turns a job on. */
const SCHEDULES = `
  SELECT extname::text AS name, format('UPDATE %s SET %I = false WHERE %2$I', c.oid::regclass, switch) AS statement
  FROM (VALUES ('pg_cron', 'job', 'active'), ('timescaledb', 'bgw_job', 'scheduled'), ('pgagent', 'pga_job', 'jobenabled')) t (extname, relname, switch)
  JOIN pg_extension e USING (extname) JOIN pg_class c USING (relname)
  JOIN pg_depend ON (classid, objid, refobjid, deptype) = (c.tableoid, c.oid, e.oid, 'e') WHERE relkind = 'r'`;

/** With its slot, a DROP SUBSCRIPTION in the clone would drop the slot that production uses. */
const SUBSCRIPTIONS = `SELECT format('ALTER SUBSCRIPTION %I DISABLE; ALTER SUBSCRIPTION %1$I SET (slot_name = NONE)', subname) AS statement,
  subname::text AS name FROM pg_subscription JOIN pg_database d ON d.oid = subdbid WHERE datname = current_database()`;

const DATABASES = 'SELECT datname::text AS name FROM pg_database WHERE datconnlimit <> -2 ORDER BY 1';

/** A source that was set up by hand lacks what the clone's running proxies need. The primary adds the other grants. */
const ADMIT_PROXIES = `
  DO $$ BEGIN IF to_regrole('pgcm_proxy') IS NULL THEN CREATE ROLE pgcm_proxy; END IF; END $$;
  ${CREATE_CLIENTS_FUNCTION}
  GRANT CONNECT ON DATABASE postgres TO pgcm_proxy;
  GRANT USAGE ON SCHEMA pgcm TO pgcm_proxy`;

/** For a clone of an earlier release, whose hosts still share this login. */
const SHARE_LOGIN = 'ALTER ROLE pgcm_proxy LOGIN; GRANT EXECUTE ON FUNCTION pgcm.clients() TO pgcm_proxy';

/** @param own in a refresh, the roles of the clone */
export async function detachDatabases(
  server: Pick<SeparateServer, 'query'>,
  signal: AbortSignal,
  own: readonly RoleState[] = [],
): Promise<readonly string[]> {
  const names = async (sql: string, database?: string): Promise<readonly string[]> =>
    (await server.query(sql, signal, database)).map((row) => textOf(row['name']));
  const subscriptions: string[] = [];
  const schedules: string[] = [];
  const foreignServers: string[] = [];
  const turnOff = async (sql: string, database: string): Promise<readonly string[]> => {
    const rows = await server.query(sql, signal, database);
    for (const { statement } of rows) await server.query(writing(textOf(statement)), signal, database);
    return rows.map(({ name }) => `${textOf(name)} in ${database}`);
  };
  const detach = async (database: string): Promise<void> => {
    subscriptions.push(...(await turnOff(SUBSCRIPTIONS, database)));
    schedules.push(...(await turnOff(SCHEDULES, database)));
    for (const name of await names(
      'SELECT srvname::text AS name FROM pg_foreign_server ORDER BY 1',
      database,
    ))
      foreignServers.push(`${name} in ${database}`);
  };
  for (const database of await names(DATABASES))
    await whileOpen(server, database, signal, () => detach(database));
  const proxy = own.find(({ name }) => name === PROXY_ROLE);
  if (proxy !== undefined) {
    const login = proxy.hash === null ? 'ALTER ROLE pgcm_proxy NOLOGIN' : SHARE_LOGIN;
    await server.query(writing(`${ADMIT_PROXIES}; ${login}`), signal);
  }
  return [
    ...listing('pgcm has disabled these subscriptions, and detached them from their slots', subscriptions),
    ...listing('pgcm has turned off the scheduled jobs of', schedules),
    ...listing(
      'These foreign servers still reach what production reaches, with its passwords',
      foreignServers,
    ),
  ];
}

/** No trigger of the application fires. */
const writing = (statement: string): string =>
  `BEGIN READ WRITE; SET LOCAL session_replication_role = replica; ${statement}; COMMIT`;

/** These reach production's archive, or run its jobs. */
const OUTWARD_SETTINGS = [
  'archive_library',
  'restore_command',
  'archive_cleanup_command',
  'recovery_end_command',
  'pg_partman_bgw.dbname',
];

/** The settings of a clone's spec. They override an archive_command in postgresql.conf. */
export function cloneSettings(old: Settings): Settings {
  return {
    ...without(old, OUTWARD_SETTINGS),
    archive_mode: 'on',
    archive_command: NO_ARCHIVE,
    [CLONE_SETTING]: 'on',
  };
}

/** The clone's spec sets archive_command, which a value from ALTER SYSTEM would override. */
export async function detachSettings(
  restored: ServerOptions,
  signal: AbortSignal,
): Promise<readonly string[]> {
  await Pauses.endAll(restored.dataDirectory);
  const emptied: string[] = [];
  for (const name of OUTWARD_SETTINGS) if (await configuredValue(restored, name, signal)) emptied.push(name);
  await writeSettings(restored.dataDirectory, {
    archive_command: undefined,
    ...Object.fromEntries(emptied.map((name) => [name, ''])),
  });
  return [
    "This is a clone. Its backups and notifications are off, and pgcm has kept none of the repository's keys. Delete the kit from this host",
    ...listing('pgcm has emptied these settings with ALTER SYSTEM', emptied),
  ];
}

const listing = (text: string, names: readonly string[]): readonly string[] =>
  names.length === 0 ? [] : [`${text}: ${names.join(', ')}`];

import { realpath, stat } from 'node:fs/promises';
import { hostname } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { z } from 'zod';
import { describeError, hasCode, PgcmError } from '../../domain/errors.js';
import { WITHOUT_LOG } from '../../domain/routing/session-settings.js';
import { ENFORCED_SETTINGS, readSettings } from '../../adapters/postgres/settings/settings.js';
import { ifExists } from '../../util/files/if-exists.js';
import type { Place, Takeover } from '../certificates/cluster-secrets.js';
import { psqlCommand, sql } from '../programs/postgres.js';
import { runningIn, type Postmaster } from '../programs/postmaster.js';
import type { System } from '../system.js';
import { settingsToRestore } from './own-settings.js';
import { platform } from '../../util/this-platform.js';

const OLDEST_VERSION = 14;
const USUAL_SOCKETS = ['/var/run/postgresql', '/run/postgresql'];

const NAMES = [
  ...['config_file', 'hba_file', 'ident_file', 'data_directory', 'stats_temp_directory'],
  ...['listen_addresses', 'unix_socket_directories', 'ssl', 'ssl_cert_file', 'ssl_key_file', 'ssl_ca_file'],
  ...['ssl_crl_file', 'wal_level', 'max_wal_senders', 'max_replication_slots', 'data_checksums'],
  ...['synchronous_commit', 'synchronous_standby_names', 'shared_preload_libraries', 'archive_mode'],
  ...['logging_collector', 'log_directory'],
  ...['wal_sender_timeout', 'wal_receiver_timeout', ...Object.keys(ENFORCED_SETTINGS)],
];

const list = (query: string): string => `(SELECT coalesce(json_agg(found), '[]') FROM (${query}) AS found)`;

const QUERY = `${WITHOUT_LOG}
  SELECT json_build_object(
    'isStandby', pg_is_in_recovery(),
    'settings', (SELECT json_object_agg(name, setting) FROM pg_settings WHERE name IN ('${NAMES.join("', '")}')),
    'commandLine', ARRAY(SELECT name FROM pg_settings WHERE source IN ('command line', 'environment variable') ORDER BY 1),
    'lines', ${list('SELECT lower(name) AS name, sourcefile AS file, sourceline AS line, applied, error FROM pg_file_settings')},
    'rules', ${list('SELECT line_number AS line, type, user_name AS roles, auth_method AS method, error FROM pg_hba_file_rules')},
    'roles', ARRAY(SELECT rolname FROM pg_roles WHERE rolname IN ('replicator', 'app')),
    'hasApp', EXISTS (SELECT FROM pg_database WHERE datname = 'app'),
    'tablespaces', ARRAY(SELECT pg_tablespace_location(oid) FROM pg_tablespace WHERE pg_tablespace_location(oid) LIKE '/%'),
    'slots', ARRAY(SELECT slot_name FROM pg_replication_slots ORDER BY 1))`;

const text = z.string().nullable();

const facts = z.object({
  isStandby: z.boolean(),
  /** The values in use. */
  settings: z.record(z.string(), z.string()),
  /** The settings that come from the command line or the environment of the server. */
  commandLine: z.array(z.string()),
  /** The lines of the configuration files. */
  lines: z.array(
    z.object({ name: text, file: text, line: z.number().nullable(), applied: z.boolean(), error: text }),
  ),
  /** The lines of pg_hba.conf. */
  rules: z.array(
    z.object({
      line: z.number().nullable(),
      type: text,
      roles: z.array(z.string()).nullable(),
      method: text,
      error: text,
    }),
  ),
  /** The roles whose names pgcm would use. */
  roles: z.array(z.string()),
  hasApp: z.boolean(),
  tablespaces: z.array(z.string()),
  slots: z.array(z.string()),
});

/** A running PostgreSQL that `pgcm init` takes over. */
export interface Existing extends Readonly<z.infer<typeof facts>> {
  /** The major version of PostgreSQL. */
  readonly postgres: string;
  readonly pid: number;
  readonly place: Place;
  readonly takeover: Takeover;
  readonly files: Readonly<Record<'config' | 'hba' | 'auto', string>>;
}

/**
 * Finds out how a server is set up. Every way to write the path of its data directory gives the same result.
 * @throws PgcmError `refused` if it does not run, or does not let the user postgres in
 */
export async function findExisting(system: System, path: string): Promise<Existing> {
  const data = await dataDirectoryAt(system, resolve(path));
  const postgres = (await system.read(join(data, 'PG_VERSION')))?.trim() ?? '';
  if (!(Number(postgres) >= OLDEST_VERSION)) {
    throw refusal(
      `${data} has the data of PostgreSQL ${postgres}, but pgcm needs ${OLDEST_VERSION} or later. Upgrade it first, for example with: ${platform.commands.upgradeOldServer(postgres)}`,
    );
  }
  const running = await runningIn(system, data);
  if (running === undefined) {
    throw refusal(
      `PostgreSQL is not running in ${data}. Start it, for example: ${platform.commands.startPostgres(postgres)}`,
    );
  }
  const found = await ask(system, running);
  const { config_file: config = '', hba_file: hba = '' } = found.settings;
  const place = await placeOf(found, data, running);
  const takeover = {
    standbyUser: found.roles.includes('replicator') ? 'pgcm_replicator' : 'replicator',
    createsApp: !found.hasApp && !found.roles.includes('app'),
    settings: settingsToRestore(await readSettings(data)),
  };
  const files = { config, hba, auto: join(place.dataDirectory, 'postgresql.auto.conf') };
  return { ...found, postgres, pid: running.pid, place, takeover, files };
}

export const refusal = (text: string): PgcmError => new PgcmError('refused', text);

async function dataDirectoryAt(system: System, path: string): Promise<string> {
  const isFile = (name: string): Promise<boolean> =>
    stat(join(path, name)).then((found) => found.isFile(), () => false); // oxfmt-ignore
  if (!(await isFile('PG_VERSION')) || !(await isFile('global/pg_control'))) {
    throw refusal(
      `${path} on ${hostname()} is not a data directory of PostgreSQL. To list those of this host, run: ${platform.commands.listServers}`,
    );
  }
  const data = await realpath(path);
  const owner = await system.run('stat', ['--format=%U', '--', data]);
  if (owner === 'postgres') return data;
  throw refusal(`${data} belongs to the user ${owner}, but pgcm init runs PostgreSQL as the user postgres`);
}

async function ask(system: System, running: Postmaster): Promise<z.infer<typeof facts>> {
  if (running.socketDir === undefined) {
    throw refusal(
      `PostgreSQL on ${hostname()} has no socket in a directory, which pgcm needs. Put /var/run/postgresql first in unix_socket_directories, and restart PostgreSQL`,
    );
  }
  try {
    return facts.parse(JSON.parse(await sql(system, running, QUERY)));
  } catch (error) {
    if (!hasCode(error, 'unavailable')) throw error;
    throw refusal(
      `${describeError(error)}. pgcm must log in as the superuser postgres without a password, as the line "local all postgres peer" ` +
        `in pg_hba.conf allows. To try it, run: ${psqlCommand(running)}`,
    );
  }
}

async function placeOf(found: z.infer<typeof facts>, data: string, running: Postmaster): Promise<Place> {
  const {
    config_file: config = '',
    data_directory: named = data,
    stats_temp_directory: stats = '',
  } = found.settings;
  const isInside = config.endsWith('/postgresql.conf') && (await realpath(dirname(config))) === data;
  const sockets = itemsOf(found.settings['unix_socket_directories'] ?? '')
    .filter((one) => one.startsWith('/'))
    .map((one) => resolve(one));
  const isUsual = sockets.some((one) => USUAL_SOCKETS.includes(one));
  const { uid } = await stat(data);
  const folders: string[] = [];
  for (const folder of [...sockets, stats].filter(
    (one) => one.startsWith('/') && !USUAL_SOCKETS.includes(one),
  )) {
    const isOwn = (await ifExists(stat(folder)))?.uid === uid;
    if (isOwn && !`${await realpath(folder)}/`.startsWith(`${data}/`)) folders.push(folder);
  }
  return {
    // The other hosts get the same configuration. If it names the directory, they must have their data under that name.
    dataDirectory: found.lines.some(({ name }) => name === 'data_directory') ? resolve(data, named) : data,
    configFile: isInside ? '' : config,
    port: running.port,
    ...(isUsual ? {} : { socketDir: running.socketDir }),
    ...(folders.length === 0 ? {} : { folders }),
  };
}

/** The items of a setting that is a list, such as listen_addresses. */
export function itemsOf(value: string): readonly string[] {
  return [...value.matchAll(/\s*(?:"((?:[^"]|"")*)"|([^,]*[^,\s]))/g)].map(
    ([, quoted, plain]) => quoted?.replaceAll('""', '"') ?? plain ?? '',
  );
}

import { readFile } from 'node:fs/promises';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { z } from 'zod';
import { NO_ARCHIVE } from '../../../domain/backup/backup.js';
import { PgcmError } from '../../../domain/errors.js';
import { placeOf, textOf, withConnection, type Connection } from '../client/connection.js';
import { isTrustedOwner, SAFE_SEARCH_PATH } from '../../../domain/routing/session-settings.js';
import { withLines } from '../../../util/files/editable-text.js';
import { removeFile } from '../../../util/files/folders.js';
import { readControlFile } from './control-file.js';
import { wantedLayout } from '../disk/exchange.js';
import { isEmpty, WAL } from '../disk/layout.js';
import { placeFor } from '../disk/places.js';
import { replaceDurably } from '../files.js';
import type { ServerOptions } from '../options.js';
import { placeSettings } from './own-configuration.js';
import { reasonIn, runOnData } from '../process/programs.js';
import { replaceData } from './replace-data.js';
import { grantMissing } from '../settings/privileges.js';
import { makeStandby, quoteText } from '../settings/settings.js';
import { rememberNew, unfinishedWork } from './state-files.js';
import { WHILE_ADVANCING } from '../../../util/exec.js';
import { STALL_LIMIT } from '../../../util/time/advancing.js';
import { LOG_LINE_PREFIX } from '../output/log-pieces.js';
import { mayCreateData } from '../../../domain/permits/old-data.js';

/** The first PostgreSQL major version with the role pg_checkpoint. */
const PG_CHECKPOINT_MIN_VERSION = 15;

/**
 * Runs initdb with data checksums enabled, and creates the roles that pgcm needs. Does not start PostgreSQL. Like every
 * member, the new server will start as a standby. pgcm then promotes it.
 * @returns the system identifier
 * @throws PgcmError `refused` if the data directory is not empty
 */
export async function create(options: ServerOptions, signal: AbortSignal): Promise<string> {
  const { dataDirectory, binDir } = options;
  const permit = mayCreateData(await isEmpty(dataDirectory), await unfinishedWork(options));
  if (permit === undefined) {
    throw new PgcmError(
      'refused',
      `${dataDirectory} is not empty, so no database cluster was created: move its content away, or choose another directory`,
    );
  }
  let systemIdentifier = '';
  await replaceData(
    options,
    permit,
    async (folder) => {
      const wal = (await wantedLayout(options)).get(WAL);
      const walDisk = wal === undefined ? [] : ['--waldir', await placeFor(options, folder, WAL, wal)];
      await run(options, 'initdb', [...initdbArguments(options, folder), ...walDisk], signal);
      const version = Number.parseInt(await readFile(join(folder, 'PG_VERSION'), 'utf8'), 10);
      await runSql(options, folder, roles(options, version), signal);
      await writeConfiguration(options, folder);
      await makeStandby(options, undefined, folder);
      ({ systemIdentifier } = await readControlFile(folder, { binDir, timeout: STALL_LIMIT }, signal));
      await rememberNew(options, systemIdentifier);
    },
    signal,
  );
  return systemIdentifier;
}

function initdbArguments({ local }: ServerOptions, folder: string): readonly string[] {
  return [
    ...['-D', folder, '--username', local.user, '--data-checksums', '--encoding', 'UTF8'],
    // The sort order of C.UTF-8 is always the same. So indexes stay valid after an upgrade of the operating system.
    ...['--locale', 'C.UTF-8', '--auth-local', 'peer', '--auth-host', 'scram-sha-256'],
  ];
}

/**
 * Writes postgresql.conf, pg_hba.conf and pg_ident.conf in the data directory. If the administrator keeps the
 * configuration elsewhere, PostgreSQL will not use these three files. In that case, this function writes nothing, and
 * deletes the three default files that initdb has created.
 */
export async function writeConfiguration(options: ServerOptions, folder: string): Promise<void> {
  const file = join(folder, 'postgresql.conf');
  if (options.configFile !== '') {
    for (const name of ['postgresql.conf', 'pg_hba.conf', 'pg_ident.conf'])
      await removeFile(join(folder, name));
    return;
  }
  await replaceDurably(
    file,
    withLines(await readFile(file), { last: `\n${SETTINGS}${placeSettings(options)}` }),
  );
  await replaceDurably(join(folder, 'pg_hba.conf'), accessRules(options));
  await replaceDurably(join(folder, 'pg_ident.conf'), systemUsers(options));
}

const SETTINGS = `# Settings for a cluster that pgcm manages. Change them if you like.
listen_addresses = '*'
password_encryption = 'scram-sha-256'
wal_level = replica
hot_standby = on
max_wal_senders = 16
max_replication_slots = 16
# While a member is down, the other members keep WAL for it. This limit stops that WAL from filling their disks.
# If the member comes back and needs WAL that has been removed, pgcm rebuilds the member from a new base backup.
max_slot_wal_keep_size = 16GB
# pgcm reads and rotates one log file. Some packages would write others into the data directory.
logging_collector = off
# A client's lines name its role, its database and its application.
log_line_prefix = '${LOG_LINE_PREFIX}'
# pg_rewind needs some older WAL.
wal_keep_size = 512MB
# With these settings, members notice within seconds that another member is gone.
wal_sender_timeout = 5s
wal_receiver_status_interval = 1s
wal_retrieve_retry_interval = 500ms
# With archive_mode on from the start, backups need no restart.
archive_mode = on
archive_command = '${NO_ARCHIVE}'
# Settings that only apply to one host, such as its certificate.
include_if_exists '/etc/pgcm/postgresql.conf'
`;

function accessRules({ local, standbyUser }: ServerOptions): string {
  return `# Who may connect, and how. The first matching line applies.
# In the lines with map=pgcm, pg_ident.conf says which system users may use the role.
local  all          ${quoteName(local.user)},pgcm  peer map=pgcm
local  replication  ${quoteName(local.user)}       peer map=pgcm
local  all          all                            peer
host   replication  ${quoteName(standbyUser)}  all  scram-sha-256
host   all          all                        all  scram-sha-256
`;
}

/** The files of access rules that admit only pgcm itself. */
export function closedRules(options: ServerOptions): Readonly<Record<string, string>> {
  const { local, standbyUser } = options;
  const rules = `# These rules admit only pgcm. To admit clients, run: pgcm config set hba='RULE'
local  all,replication       ${quoteName(local.user)},pgcm  peer map=pgcm
host   postgres,replication  ${quoteName(standbyUser)}  all  scram-sha-256
host   postgres              pgcm_proxy  all  scram-sha-256
`;
  return { 'pg_hba.conf': rules, 'pg_ident.conf': systemUsers(options) };
}

function systemUsers({ local }: ServerOptions): string {
  const { username } = userInfo();
  return `# MAP  SYSTEM-USER  ROLE
pgcm  ${quoteName(username)}  ${quoteName(local.user)}
pgcm  ${quoteName(username)}  pgcm
`;
}

/**
 * Creates pgcm's roles and the SQL function pgcm.timeline_history() on an existing primary. Existing roles keep their
 * passwords.
 * @throws PgcmError with the code `refused`, `unavailable`, `timed-out` or `aborted`
 */
export async function prepareRunning(options: ServerOptions, signal: AbortSignal): Promise<void> {
  const { local, standbyUser } = options;
  await withConnection(local, local.timeout, signal, async (connection) => {
    const [row] = await connection.query(
      `SELECT current_setting('server_version_num')::int / 10000 AS version,
              (SELECT coalesce(json_agg(rolname), '[]') FROM pg_roles)::text AS roles`,
    );
    const existing = z.array(z.string()).parse(JSON.parse(textOf(row?.['roles'])));
    // Turn off statement logging, because CREATE ROLE contains the password of the replication user.
    const quiet = {
      log_statement: 'none',
      log_min_error_statement: 'panic',
      log_min_duration_statement: '-1',
    };
    // The site's synchronous standby may be away, as after a reboot. Every standby gets the roles with the WAL.
    const writing = { default_transaction_read_only: 'off', synchronous_commit: 'local' };
    const settings = { ...quiet, ...writing, password_encryption: 'scram-sha-256' };
    for (const [name, value] of Object.entries(settings)) {
      await connection.query(`SET ${name} = '${value}'`);
    }
    await requireOwnSchema(connection, placeOf(local));
    const known = [standbyUser, 'pgcm'].filter((name) => existing.includes(name));
    const isThere = (statement: string): boolean =>
      known.some((name) => statement.startsWith(`CREATE ROLE ${quoteName(name)} `));
    for (const statement of roles(options, Number(row?.['version']))) {
      if (!isThere(statement)) await connection.query(statement);
    }
    await grantMissing(connection, standbyUser);
  });
}

/**
 * Creates the schema `pgcm`. If it exists, no ordinary role may own it or a function in it. That role could replace the
 * functions that pgcm calls.
 */
async function requireOwnSchema(connection: Connection, what: string): Promise<void> {
  await connection.query('CREATE SCHEMA IF NOT EXISTS pgcm');
  const [row] = await connection.query(
    `SELECT pg_get_userbyid(owner)::text AS owner
     FROM (SELECT nspowner FROM pg_namespace WHERE nspname = 'pgcm'
           UNION SELECT proowner FROM pg_proc WHERE pronamespace = 'pgcm'::regnamespace) AS owners (owner)
     WHERE NOT ${isTrustedOwner('owner')}`,
  );
  if (row === undefined) return;
  throw new PgcmError(
    'refused',
    `${what}: the role ${JSON.stringify(row['owner'])} owns the schema pgcm in the database postgres, or a function in it. ` +
      'pgcm would run that code as a superuser. Rename the schema, and try again: ALTER SCHEMA pgcm RENAME TO pgcm_old',
  );
}

/**
 * Returns the SQL that creates pgcm's roles and grants their privileges. The manual explains each privilege. All
 * statements except for CREATE ROLE are idempotent.
 */
function roles({ standbyUser, standbyPassword }: ServerOptions, version: number): readonly string[] {
  const groups = [
    'pg_monitor',
    'pg_signal_backend',
    ...(version >= PG_CHECKPOINT_MIN_VERSION ? ['pg_checkpoint'] : []),
  ];
  const password = standbyPassword === undefined ? '' : ` PASSWORD ${quotePassword(standbyPassword)}`;
  const standby = quoteName(standbyUser);
  return [
    `CREATE ROLE ${standby} LOGIN REPLICATION${password}`,
    // pg_rewind reads the files of the primary through these functions.
    `GRANT EXECUTE ON FUNCTION pg_ls_dir(text, boolean, boolean), pg_stat_file(text, boolean),
       pg_read_binary_file(text), pg_read_binary_file(text, bigint, bigint, boolean) TO ${standby}`,
    'CREATE ROLE "pgcm" LOGIN',
    `GRANT ${groups.join(', ')} TO pgcm`,
    `GRANT CONNECT ON DATABASE postgres TO ${standby}, pgcm`,
    'CREATE SCHEMA IF NOT EXISTS pgcm',
    `CREATE OR REPLACE FUNCTION pgcm.timeline_history() RETURNS text
       LANGUAGE sql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
       AS $$ SELECT pg_read_file('pg_wal/' || substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8) || '.history',
                                 0, 1000000, true) $$`,
    'REVOKE ALL ON FUNCTION pgcm.timeline_history() FROM PUBLIC',
    'GRANT USAGE ON SCHEMA pgcm TO pgcm',
    'GRANT EXECUTE ON FUNCTION pgcm.timeline_history() TO pgcm',
  ];
}

/**
 * Runs SQL statements in the single-user mode of PostgreSQL, so nobody else can connect. One statement contains a
 * password. So the statements are passed on stdin, and not on the command line, which other users can see.
 */
async function runSql(
  options: ServerOptions,
  folder: string,
  statements: readonly string[],
  signal: AbortSignal,
): Promise<void> {
  const settings = [
    ...['exit_on_error=on', 'password_encryption=scram-sha-256', `search_path=${SAFE_SEARCH_PATH}`],
    // The statements must not appear in the log, because one of them contains the password.
    ...['log_min_error_statement=panic', 'log_statement=none', 'log_min_duration_statement=-1'],
  ];
  // With -j, a statement ends with a semicolon and an empty line.
  const input = statements.map((statement) => `${statement};\n\n`).join('');
  const args = ['--single', '-j', '-D', folder, ...settings.flatMap((one) => ['-c', one]), 'postgres'];
  await run(options, 'postgres', args, signal, input);
}

async function run(
  options: ServerOptions,
  name: string,
  args: readonly string[],
  signal: AbortSignal,
  input = '',
): Promise<void> {
  const result = await runOnData(options, name, args, { signal, timeout: WHILE_ADVANCING, input });
  if (result.status === 0) return;
  throw new PgcmError(
    'refused',
    `creating a database cluster in ${options.dataDirectory} failed: ${name} says: ${reasonIn(result)}`,
  );
}

/** Quotes a name for SQL. pg_hba.conf and pg_ident.conf use the same quoting. */
function quoteName(name: string): string {
  return `"${name.replace(/"/g, '""')}"`;
}

/**
 * Quotes a password for SQL. Refuses line breaks, because the single-user mode ends a statement at an empty line.
 */
function quotePassword(text: string): string {
  if (/[\n\0]/.test(text))
    throw new PgcmError('usage', 'the password of the replication user contains a line break');
  return quoteText(text);
}

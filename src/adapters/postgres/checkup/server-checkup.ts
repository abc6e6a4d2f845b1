import type { ConfigError, ServerCheckup, Supply } from '../../../domain/checks/checkup.js';
import {
  INSUFFICIENT_PRIVILEGE,
  sqlState,
  textOf,
  withConnection,
  type Connection,
  type PostgresOptions,
} from '../client/connection.js';
import { accessRules, remoteLogins } from './access.js';
import { archiveQueue, replays, slots, weakCommits, whyCommitsWait } from './activity.js';
import { checksumFailures } from './checksum-failures.js';
import { clients } from './clients.js';
import { horizonHolders, idAges, multixactMembers } from './horizon.js';
import { missingHugePages } from './huge-pages.js';
import { hbaErrors, identErrors, readFileSettings, type FileSettings } from './config-errors.js';
import { connectionSlots } from './connection-slots.js';
import { closedAddresses, contradictions, missingFiles, nextSettings, slotConflicts } from './next-start.js';
import { KeptStateCounts } from './kept-state.js';
import { sessionUses } from './session-uses.js';
import { comparableSettings } from './settings.js';
import { nextLibraries } from '../process/program-copy.js';
import { replayBlockers } from '../promotion/replay-conflicts.js';
import { md5Roles } from '../roles/md5-roles.js';
import { unservedRoles } from '../roles/refusals.js';
import { fullDatabases } from '../databases/limits.js';
import { lockBlockers } from './lock-blockers.js';

const STATE = `
  SELECT current_setting('server_version_num')::int AS version,
         pg_is_in_recovery() AND (pg_stat_get_wal_receiver()).status IS DISTINCT FROM 'streaming' AS lacks_stream,
         CASE WHEN NOT pg_is_in_recovery() THEN left(pg_walfile_name(pg_current_wal_lsn()), 8) END AS timeline,
         current_setting('data_directory') AS data, current_setting('hba_file') AS hba,
         current_setting('ident_file') AS ident,
         current_setting('archive_mode') = 'always'
           OR current_setting('archive_mode') = 'on' AND NOT pg_is_in_recovery() AS archives,
         CASE WHEN pg_is_in_recovery() THEN pg_is_wal_replay_paused() END AS paused,
         (SELECT setting = 'on' AND source IN ('configuration file', 'command line', 'global')
          FROM pg_settings WHERE name = 'default_transaction_read_only') AS read_only`;

/** A broken file can have an error on every line. */
const MOST_ERRORS = 20;

export interface ServerAnswer {
  readonly server: ServerCheckup;
  readonly dataDirectory: string;
  readonly supplies: readonly Supply[];
  /** Whether this is a standby that receives no WAL. */
  readonly lacksStream: boolean;
  /** Only of a primary that pgcm runs. */
  readonly timeline: string | undefined;
}

/**
 * Checks a running PostgreSQL, and changes nothing. The role needs pg_monitor. The configuration files are checked only
 * if the role may also read their views.
 * @param isChild whether pgcm has started this PostgreSQL, and so sees the same files
 */
export function checkServer(
  options: PostgresOptions,
  isChild: boolean,
  signal: AbortSignal,
  keptState: KeptStateCounts = new KeptStateCounts(),
): Promise<ServerAnswer> {
  return withConnection(options, options.timeout, signal, async (connection) => {
    const denied: string[] = [];
    const ifAllowed = <T>(what: string, work: Promise<T>): Promise<T | undefined> =>
      work.catch((error: unknown) => {
        if (sqlState(error) !== INSUFFICIENT_PRIVILEGE) throw error;
        if (!denied.includes(what)) denied.push(what);
        return undefined;
      });
    const [state = {}] = await connection.query(STATE);
    const dataDirectory = textOf(state['data']);
    const files = await ifAllowed('pg_file_settings', readFileSettings(connection));
    const atStart =
      files &&
      (await ifAllowed('pg_config', startErrors(connection, files, isChild ? dataDirectory : undefined)));
    const hba = await ifAllowed('pg_hba_file_rules', hbaErrors(connection, textOf(state['hba'])));
    const ident =
      Number(state['version']) < 150_000
        ? []
        : await ifAllowed('pg_ident_file_mappings', identErrors(connection, textOf(state['ident'])));
    // The standbys have the same data, and only a superuser may read some of it.
    const isOwnPrimary = isChild && state['timeline'] !== null;
    const server: ServerCheckup = {
      configErrors: [files?.errors, atStart, hba, ident].flatMap(
        (found) => found?.slice(0, MOST_ERRORS) ?? [],
      ),
      pendingRestart: files?.pending ?? (await pendingSinceReload(connection)),
      ...(await comparableSettings(connection, files?.errors.length === 0 ? files.values : undefined)),
      readOnly: state['read_only'] === true,
      commitsWait: await whyCommitsWait(connection),
      weakCommits: await weakCommits(connection),
      replayPaused: state['paused'] === true,
      replays: await replays(connection),
      archive:
        state['archives'] === true
          ? await ifAllowed('pg_ls_archive_statusdir', archiveQueue(connection))
          : undefined,
      slots: await slots(connection),
      connections: await connectionSlots(connection),
      denied,
      accessRules: hba?.length === 0 ? await accessRules(connection) : [],
      logins: await remoteLogins(connection),
      sessionUses: await sessionUses(connection),
      keptState: await keptState.read(connection),
      checksumFailures: await checksumFailures(connection),
      blockers: (await ifAllowed('pg_locks', lockBlockers(connection))) ?? [],
      replayBlockers: (await ifAllowed('pg_locks', replayBlockers(connection))) ?? [],
      idAges: (await ifAllowed('pg_database', idAges(connection, Number(state['version'])))) ?? [],
      horizonHolders: (await ifAllowed('pg_prepared_xacts', horizonHolders(connection))) ?? [],
      clients: await clients(connection),
      md5Roles: (isOwnPrimary && (await ifAllowed('pg_authid', md5Roles(connection)))) || [],
      unservedRoles: (isOwnPrimary && (await ifAllowed('pg_authid', unservedRoles(connection)))) || [],
      fullDatabases: await fullDatabases(connection),
      missingHugePages: options.socketDir.startsWith('/') ? await missingHugePages(connection) : 0,
    };
    const members = isOwnPrimary && multixactMembers(connection, Number(state['version']));
    const supplies = (members && (await ifAllowed('pg_read_binary_file', members))) || [];
    const timeline = isOwnPrimary ? textOf(state['timeline']) : undefined;
    return { server, dataDirectory, supplies, timeline, lacksStream: state['lacks_stream'] === true };
  });
}

export interface NextStart {
  /** The errors that rule out a restart. */
  readonly errors: readonly ConfigError[];
  /** The settings in the files. Undefined if these have errors. */
  readonly values?: FileSettings['values'];
}

/** What the files say about the next start of a PostgreSQL that pgcm runs. Nothing if the role may not read them. */
export async function nextStart(connection: Connection): Promise<NextStart> {
  try {
    const [state = {}] = await connection.query(STATE);
    const files = await readFileSettings(connection);
    const errors = [
      ...files.errors,
      ...(await startErrors(connection, files, textOf(state['data']))),
      ...(await hbaErrors(connection, textOf(state['hba']))),
    ];
    return files.errors.length === 0 ? { errors, values: files.values } : { errors };
  } catch (error) {
    if (sqlState(error) === INSUFFICIENT_PRIVILEGE) return { errors: [] };
    throw error;
  }
}

async function startErrors(
  connection: Connection,
  { values, errors }: FileSettings,
  data: string | undefined,
): Promise<readonly ConfigError[]> {
  // After a syntax error, `values` can lack the rest of the file.
  if (errors.length > 0) return [];
  const next = await nextSettings(connection, values);
  const known = [
    ...contradictions(next, data !== undefined),
    ...(await slotConflicts(next, connection)),
    ...(await closedAddresses(next, connection)),
  ];
  if (data === undefined) return known;
  const [row] = await connection.query(`SELECT setting FROM pg_config WHERE name = 'PKGLIBDIR'`);
  const libraries = await nextLibraries(textOf(row?.['setting']));
  return [...known, ...(await missingFiles(next, data, libraries))];
}

/** Without pg_file_settings, pgcm sees only the changes that a reload has already found. */
async function pendingSinceReload(connection: Connection): Promise<ServerCheckup['pendingRestart']> {
  const rows = await connection.query(
    `SELECT name FROM pg_settings
     WHERE pending_restart AND (name, source) <> ('hot_standby', 'command line') ORDER BY 1`,
  );
  return rows.map(({ name }) => ({ name: textOf(name), overridden: false }));
}

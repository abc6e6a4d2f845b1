import { join } from 'node:path';
import { NO_ARCHIVE } from '../../domain/backup/backup.js';
import { sortVerdict, type SortPolicy } from '../../domain/checks/sort-order.js';
import { howToUpdate, postgresFault } from '../../domain/checks/versions.js';
import { describeError, hasCode } from '../../domain/errors.js';
import type { UpgradeFindings } from '../../domain/operations/upgrade-state.js';
import { textOf, WRITTEN_TIMELINE } from '../../adapters/postgres/client/connection.js';
import { sortVersionsOf } from '../../adapters/postgres/data/collations.js';
import { allLimits } from '../../adapters/postgres/disk/limits.js';
import { SANDBOX_SETTINGS } from '../../adapters/postgres/disk/sandbox.js';
import { makeFolder } from '../../adapters/postgres/files.js';
import { VERSION_PLACEHOLDER } from '../../adapters/postgres/process/programs.js';
import { quoteText } from '../../adapters/postgres/settings/settings.js';
import { versionIn } from './folders.js';
import { writeOuterFiles } from './move-configuration.js';
import { readOuterFiles } from './outer-files.js';
import { carryOver } from './own-files.js';
import { tablespacesOf } from './tablespaces.js';
import type { Tools } from './tools.js';
import { PgBackRest } from '../../adapters/pgbackrest/pgbackrest.js';
import { requireNoSuccessor } from '../backup/successor.js';
import { rejectedIn } from '../../adapters/postgres/output/upgrade-errors.js';
import { errorIn } from '../../adapters/pgbackrest/reasons.js';
import { platform } from '../../util/this-platform.js';
import { howToInstallPostgres } from '../../domain/platform/platforms.js';

/** Finds the obstacles to an upgrade on one member. Each says what to do. */

const MOST_NAMES = 5;

export const some = (names: readonly string[]): string =>
  names.slice(0, MOST_NAMES).join(', ') +
  (names.length > MOST_NAMES ? ` and ${names.length - MOST_NAMES} more` : '');

export interface UpgradeSurvey {
  readonly version: number;
  readonly isPrimary: boolean;
  readonly hasBackups: boolean;
  readonly sorting: SortPolicy;
}

export async function survey(tools: Tools, wanted: UpgradeSurvey): Promise<UpgradeFindings> {
  const { data, rehearsal } = tools.folders;
  const version = await versionIn(data);
  if (version >= wanted.version)
    return { version, lines: [`it runs PostgreSQL ${version}. Name a later version with --to`] };
  const [ofPlace, ofData] = [
    await placeObstacles(tools, wanted.version),
    wanted.isPrimary ? await dataObstacles(tools) : [],
  ];
  if (ofPlace.length > 0) return { version, lines: [...ofPlace, ...ofData] };
  return tools.rehearsing(async (confined) => {
    await confined.initdb(wanted.version, rehearsal);
    const ofBackups = wanted.hasBackups ? await backupObstacles(confined, wanted.version) : [];
    const ofSuccessor = wanted.hasBackups && wanted.isPrimary ? await successorObstacles(tools) : [];
    const lines = [
      ...ofData,
      ...(wanted.isPrimary ? await sortObstacles(tools, wanted) : []),
      ...ofBackups,
      ...ofSuccessor,
      ...(await startObstacles(confined, wanted.version)),
    ];
    // pg_upgrade would stop at prepared transactions, and only repeat that obstacle.
    const isPrepared = wanted.isPrimary && (await tools.ask('SELECT FROM pg_prepared_xacts')).length > 0;
    const { configFile } = tools.options;
    const tablespaces = (await tablespacesOf(data)).size;
    return {
      version,
      lines,
      tablespaces,
      canRehearse: !isPrepared,
      ...(configFile !== '' && { moves: configFile }),
    };
  });
}

async function placeObstacles(tools: Tools, version: number): Promise<readonly string[]> {
  const { binDir } = tools.options;
  const [row] = await tools.ask(
    `SELECT current_setting('server_version_num')::int BETWEEN 170000 AND 170005 AS is_faulty`,
  );
  const isFixed = binDir !== '' && !binDir.includes(VERSION_PLACEHOLDER);
  const ask = async (): Promise<string | undefined> => {
    const { status, stdout } = await tools.exec(await tools.program(version, 'pg_upgrade'), ['--version']);
    return status === 0 ? /\d+(\.\d+)?/.exec(stdout)?.[0] : undefined;
  };
  const release = isFixed ? undefined : await ask().catch(() => undefined);
  return [
    isFixed &&
      `postgres-bin-dir names the binaries of one version. Write ${VERSION_PLACEHOLDER} instead of the version, and restart pgcm supervise`,
    !isFixed &&
      release === undefined &&
      `PostgreSQL ${version} is not installed. Run there: ${howToInstallPostgres(platform, String(version))}`,
    release !== undefined && (postgresFault(release, platform) ?? false),
    await readOuterFiles(tools.options, tools.signal).then(
      () => false as const,
      (error: unknown) => {
        tools.signal.throwIfAborted();
        return describeError(error);
      },
    ),
    ...(await allLimits(tools.options, tools.signal)).map(
      ({ prevents, text }) => prevents.includes('upgrade') && text,
    ),
    row?.['is_faulty'] === true &&
      'pg_upgrade cannot start PostgreSQL 17.0 to 17.5 with max_slot_wal_keep_size. Update that package, and run: pgcm restart',
  ].filter((text) => text !== false);
}

/** For each kind of obstacle, a query for the names, and what to say. */
const OF_CLUSTER: readonly (readonly [string, (names: string) => string])[] = [
  [
    `SELECT spcname FROM pg_tablespace WHERE pg_tablespace_location(oid) ~ '^[^/]'`,
    (names) =>
      `these tablespaces have no absolute path: ${names}. Move their content with ALTER ... SET TABLESPACE, and drop them`,
  ],
  [
    `SELECT gid || ' in the database ' || database FROM pg_prepared_xacts`,
    (names) => `there are prepared transactions: ${names}. Commit them, or roll them back`,
  ],
  [
    `SELECT slot_name FROM pg_replication_slots WHERE slot_type = 'logical'`,
    (names) =>
      `these logical slots would be lost: ${names}. Drop them, and set their consumers up again afterwards`,
  ],
  [
    `SELECT subname FROM pg_subscription`,
    (names) => `there are subscriptions: ${names}. Drop them, and create them again afterwards`,
  ],
  [
    `SELECT name FROM pg_settings WHERE name IN ('archive_command', 'archive_library', 'restore_command')
     AND setting NOT IN ('', '(disabled)', ${quoteText(NO_ARCHIVE)}) AND setting NOT LIKE '%--stanza=pgcm archive-push%'`,
    (names) =>
      `the new version would reuse file names in your WAL archive. Unset ${names}, and choose an empty archive afterwards`,
  ],
];

const OUTDATED_COLLATIONS = `
  SELECT collname FROM pg_collation c WHERE collversion <> pg_collation_actual_version(oid)
  AND EXISTS (SELECT FROM pg_index WHERE c.oid = ANY (indcollation::oid[]))`;

async function namesIn(tools: Tools, sql: string, database?: string): Promise<readonly string[]> {
  const rows = await tools.ask(`SELECT name::text FROM (${sql}) AS found (name) ORDER BY 1`, database);
  return rows.map((row) => textOf(row['name']));
}

/** Runs a query for names in each database. */
export async function namesEverywhere(
  tools: Tools,
  sql: string,
): Promise<readonly (readonly [database: string, name: string])[]> {
  const found: (readonly [string, string])[] = [];
  for (const database of await tools.databases())
    for (const name of await namesIn(tools, sql, database)) found.push([database, name]);
  return found;
}

async function dataObstacles(tools: Tools): Promise<readonly string[]> {
  const lines: string[] = [];
  for (const [sql, say] of OF_CLUSTER) {
    const names = await namesIn(tools, sql);
    if (names.length > 0) lines.push(say(some(names)));
  }
  const ofDatabases =
    'SELECT datname FROM pg_database WHERE datcollversion <> pg_database_collation_actual_version(oid)';
  const outdated = new Set([
    ...(await namesEverywhere(tools, OUTDATED_COLLATIONS)).map(([database]) => database),
    ...((await versionIn(tools.folders.data)) < 15 ? [] : await namesIn(tools, ofDatabases)),
  ]);
  if (outdated.size > 0)
    lines.push(
      `the sort order has changed in the databases ${some([...outdated])}. Run REINDEX there, and refresh the collation versions`,
    );
  return lines;
}

/** The new version may be built with another ICU, as after an upgrade of Debian. pg_upgrade keeps the indexes. */
export async function sortObstacles(
  tools: Pick<Tools, 'options' | 'program' | 'signal'>,
  { version, sorting }: Pick<UpgradeSurvey, 'version' | 'sorting'>,
): Promise<readonly string[]> {
  const versions = await sortVersionsOf(await tools.program(version, 'postgres'), tools.signal);
  const why = sortVerdict(sorting, tools.options.member, versions)?.barred;
  return why === undefined ? [] : [`with PostgreSQL ${version}, ${why}`];
}

const LIBRARIES = `SELECT DISTINCT probin FROM pg_proc WHERE oid >= 16384 AND prolang = (SELECT oid FROM pg_language WHERE lanname = 'c')`;

/** TimescaleDB has its version in the name of its library, so that is also missing if another version is installed. */
function libraryAdvice(missing: readonly string[]): string {
  return missing.some((name) => name.includes('timescaledb-'))
    ? 'Install your extensions for the new version. TimescaleDB needs the same version on both sides, so you may have to update it first'
    : 'Install that extension for the new version. If there is none, run DROP EXTENSION';
}

/** Starts the new version with this member's own configuration, and loads the library of each extension. */
async function startObstacles(tools: Tools, version: number): Promise<readonly string[]> {
  const { rehearsal } = tools.folders;
  await carryOver(tools, rehearsal, 'copy');
  const outer = await readOuterFiles(tools.options, tools.signal);
  await writeOuterFiles(outer, rehearsal);
  const libraries = new Set((await namesEverywhere(tools, LIBRARIES)).map(([, name]) => name));
  const small = [
    'shared_buffers=16MB',
    'huge_pages=off',
    'archive_mode=off',
    'lc_messages=C',
    'log_min_messages=warning',
    'exit_on_error=off',
    `data_directory=${rehearsal}`,
    ...Object.entries(SANDBOX_SETTINGS).map((setting) => setting.join('=')),
  ];
  const { status, stderr } = await tools.exec(
    await tools.program(version, 'postgres'),
    ['--single', '-D', rehearsal, ...small.flatMap((one) => ['-c', one]), 'template1'],
    [...libraries].map((name) => `LOAD ${quoteText(name)}\n`).join(''),
  );
  const { unknown, missing, messages } = rejectedIn(stderr);
  const lines: string[] = [];
  if (unknown.length > 0)
    lines.push(
      `PostgreSQL ${version} has no setting ${some(unknown)}. If pgcm config list shows it, run pgcm config unset. Otherwise remove it from this member's postgresql.conf, or with ALTER SYSTEM RESET`,
    );
  if (missing.length > 0)
    lines.push(`PostgreSQL ${version} cannot load ${some(missing)}. ${libraryAdvice(missing)}`);
  if (lines.length > 0 || status === 0) return lines;
  const said = [...outer].reduce(
    (text, [name, { from }]) => text.replaceAll(join(rehearsal, name), () => from),
    messages.join('; '),
  );
  return [
    `PostgreSQL ${version} rejects the configuration: ${said.replaceAll(rehearsal, tools.folders.data)}`,
  ];
}

/** The repository would then take only this cluster's WAL, and no longer that of a follower that has taken over. */
async function successorObstacles(tools: Tools): Promise<readonly string[]> {
  const [row] = await tools.ask(
    `SELECT system_identifier::text AS system, ${WRITTEN_TIMELINE} AS timeline FROM pg_control_system()`,
  );
  const own = { system: textOf(row?.['system']), timeline: Number(row?.['timeline']) };
  return requireNoSuccessor(new PgBackRest(tools.options), own, tools.signal).then(
    () => [],
    (error: unknown) => (hasCode(error, 'conflict') ? [describeError(error)] : []),
  );
}

/** Only pgBackRest itself knows which versions it supports. */
async function backupObstacles(tools: Tools, version: number): Promise<readonly string[]> {
  const { rehearsal } = tools.folders;
  const repository = join(rehearsal, 'repository');
  await makeFolder(repository);
  const args = [
    '--no-config',
    '--stanza=trial',
    '--no-online',
    `--pg1-path=${rehearsal}`,
    `--repo1-path=${repository}`,
  ];
  return tools
    .check('pgbackrest', [...args, `--lock-path=${repository}`, '--log-level-file=off', 'stanza-create'])
    .then(
      () => [],
      (error: unknown) => {
        tools.signal.throwIfAborted();
        const why = errorIn(describeError(error)).slice(0, 120);
        return [
          `pgBackRest cannot back up PostgreSQL ${version} (${why}). Install a newer pgBackRest. ${howToUpdate('pgbackrest', platform)}`,
        ];
      },
    );
}

import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { BackupPolicy, Repository } from '../domain/backup.js';
import { PgcmError } from '../domain/errors.js';
import type { Target } from '../domain/restore-target.js';
import type { ServerState } from '../domain/server.js';
import { EMPTY_SPEC, without, type Spec } from '../domain/spec.js';
import type { Milliseconds } from '../domain/time.js';
import { readControlFile, type DataControlFile } from '../postgres/server/control-file.js';
import { prepareRunning, writeConfiguration } from '../postgres/server/create.js';
import type { ServerOptions } from '../postgres/server/options.js';
import { restoreConfiguration } from '../postgres/server/own-configuration.js';
import { quoteText } from '../postgres/server/settings.js';
import { rulesIn, storedSettings } from '../postgres/server/spec-files.js';
import { rememberNew, unfinishedWork } from '../postgres/server/state-files.js';
import { ifExists } from '../util/if-exists.js';
import { MemberData } from './member-data.js';
import { PgBackRest } from './pgbackrest.js';
import type { OnProgress } from './recover.js';
import { findRoute } from './route.js';
import type { SeparateServer } from './separate-server.js';

/** A running cluster archives WAL every minute. */
const SIGN_OF_LIFE: Milliseconds = 3 * 60_000;

export interface Source {
  readonly repository: Repository;
  readonly policy: BackupPolicy;
  readonly target: Target;
  /** Whether the administrator vouches that the old cluster is gone. */
  readonly isForced: boolean;
  readonly onProgress: OnProgress;
}

/** Restores the data of a new cluster's first member. Data from an interrupted attempt is used if it is complete. */
export async function restoreFirstMember(
  options: ServerOptions,
  state: ServerState,
  source: Source,
  signal: AbortSignal,
): Promise<{ readonly control: DataControlFile; readonly spec: Spec }> {
  const { dataDirectory, binDir, local } = options;
  const controlOf = (data: string): Promise<DataControlFile> =>
    readControlFile(data, { binDir, timeout: local.timeout }, signal);
  if (state.kind !== 'stopped' || state.isNew !== true) {
    if (state.kind !== 'empty' && (await unfinishedWork(options)) !== 'create')
      throw new PgcmError(
        'refused',
        `${dataDirectory} is not empty, so nothing was restored. Move its content away`,
      );
    const tool = new PgBackRest(options);
    await tool.configure(source.repository, source.policy);
    const route = await findRoute(tool, source.target, signal);
    if (Date.now() - route.lastAt.getTime() < SIGN_OF_LIFE && !source.isForced) {
      const why = `the old cluster has archived WAL at ${route.lastAt.toISOString()}, so it may still run, and two clusters would ruin the repository`;
      throw new PgcmError(
        'refused',
        `${why}. If it is gone for good, add --force. For a drill, use: pgcm restore --into`,
      );
    }
    const data = async (folder: string): Promise<void> => {
      await configure(options, folder);
      await rememberNew(options, (await controlOf(folder)).systemIdentifier);
    };
    await new MemberData(options, tool).create(
      route,
      { server: (server) => prepareRoles(options, server, signal), data },
      source.onProgress,
      signal,
    );
  }
  return { control: await controlOf(dataDirectory), spec: await specIn(options, source.policy) };
}

async function prepareRoles(
  options: ServerOptions,
  server: SeparateServer,
  signal: AbortSignal,
): Promise<void> {
  const { standbyUser, standbyPassword } = options;
  await prepareRunning({ ...options, local: server.local }, signal);
  if (standbyPassword === undefined) return;
  const quiet =
    'SET log_statement = none; SET log_min_error_statement = panic; SET default_transaction_read_only = off';
  await server.query(
    `${quiet}; COMMIT; ALTER ROLE "${standbyUser.replaceAll('"', '""')}" PASSWORD ${quoteText(standbyPassword)}`,
    signal,
  );
}

/** A backup has the configuration files only if they were in the data directory. */
async function configure(options: ServerOptions, folder: string): Promise<void> {
  const main = join(folder, 'postgresql.conf');
  if (options.configFile !== '' || (await ifExists(readFile(main))) !== undefined)
    return restoreConfiguration(options, folder);
  await writeFile(main, '');
  await writeConfiguration(options, folder);
}

/** etcd is lost, but the settings and rules of the spec are in the member's files. */
async function specIn(options: ServerOptions, backup: BackupPolicy): Promise<Spec> {
  const { revision = 0, settings = {} } = (await storedSettings(options)) ?? {};
  const hba = rulesIn((await ifExists(readFile(join(options.dataDirectory, 'pg_hba.conf'), 'utf8'))) ?? '');
  const own = without(settings, ['archive_mode', 'archive_command']);
  return {
    ...EMPTY_SPEC,
    revision: revision + 1,
    settings: own,
    hba,
    backup: { ...backup, isOn: true, fullAfter: new Date().toISOString() },
  };
}

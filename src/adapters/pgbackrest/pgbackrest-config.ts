import { readFile } from 'node:fs/promises';
import { availableParallelism } from 'node:os';
import { basename, join } from 'node:path';
import { KEY_FILE, type BackupPolicy, type Repository } from '../../domain/backup/backup.js';
import { without } from '../../domain/operations/spec.js';
import { acknowledgementsIn } from '../postgres/archive/backup-archive.js';
import { makeFolder, replaceDurably } from '../postgres/files.js';
import type { ServerOptions } from '../postgres/options.js';
import { removeFile } from '../../util/files/folders.js';
import { ifExists } from '../../util/files/if-exists.js';
import { statePath } from '../../util/files/state-paths.js';

/** The part of the policy that pgBackRest needs. */
export interface ToolPolicy extends Pick<BackupPolicy, 'keep'> {
  /** The administrator's options for pgBackRest. They replace pgcm's defaults. */
  readonly toolOptions?: Readonly<Record<string, string>> | undefined;
}

/** How many seconds a backup waits for its WAL. pgBackRest's idle processes give up soon after this time. */
const BACKLOG_PATIENCE = '1800';

/** Half of the processors stay free for PostgreSQL. Each batch of WAL starts all processes, so there is a limit. */
export function processesFor(processors: number): number {
  return Math.min(8, Math.max(2, Math.floor(processors / 2)));
}

const spoolOf = (folder: string, repository: string): string =>
  join(acknowledgementsIn(folder), repository.replace(/[^\w-]/g, '_'));

const markOf = (repository: string): string => `# Repository ${JSON.stringify(repository)}`;

/** Whether this member's configuration already leads to the repository with this id. */
export async function isConfiguredFor(
  { stateDirectory }: ServerOptions,
  repository: string,
): Promise<boolean> {
  const text = await ifExists(readFile(statePath(stateDirectory, 'pgbackrest.conf'), 'utf8'));
  return text?.includes(markOf(repository)) === true;
}

/** Writes pgBackRest's configuration. It has secrets, so only the owner can read it. */
export async function writeConfig(
  file: string,
  server: ServerOptions,
  { id, options, authority }: Repository,
  { keep, toolOptions }: ToolPolicy,
): Promise<void> {
  const { dataDirectory, local } = server;
  const folder = join(file, '..');
  const caFile = join(folder, 'pgbackrest-ca.crt');
  await makeFolder(folder);
  if (authority !== '') await replaceDurably(caFile, authority);
  const [key, keyFile] = [options[KEY_FILE], statePath(folder, 'pgbackrest-key.json')];
  if (key !== undefined) await replaceDurably(keyFile, key, 0o600);
  const repository = {
    ...without(options, [KEY_FILE]),
    ...(key !== undefined && { 'gcs-key': keyFile }),
    ...(authority !== '' && { 'storage-ca-file': caFile }),
    bundle: 'y',
    'retention-full': String(Number.parseInt(keep, 10)),
    'retention-full-type': keep.endsWith('d') ? 'time' : 'count',
  };
  // Without archive-push-queue-max, pgBackRest never drops WAL.
  const global = {
    ...Object.fromEntries(Object.entries(repository).map(([name, value]) => [`repo1-${name}`, value])),
    'compress-type': 'zst',
    'process-max': String(processesFor(availableParallelism())),
    'start-fast': 'y',
    'log-level-file': 'off',
    'log-level-console': 'off',
    'log-level-stderr': 'warn',
    'lock-path': join(folder, 'pgbackrest-lock'),
    // pgBackRest refuses a file that has an option twice.
    ...toolOptions,
  };
  const lines = [
    '# Written by pgcm. To change it, run: pgcm backup setup',
    markOf(id),
    ...section('global', global),
    // With a lock of its own, a new repository does not wait for a process that hangs on the old one.
    ...section('global:archive-push', {
      'spool-path': spoolOf(folder, id),
      'lock-path': spoolOf(folder, id),
    }),
    ...section('global:backup', without({ 'archive-timeout': BACKLOG_PATIENCE }, Object.keys(global))),
    ...section('pgcm', {
      'pg1-path': dataDirectory,
      'pg1-socket-path': local.socketDir,
      'pg1-port': String(local.port),
      'pg1-user': local.user,
    }),
  ];
  await replaceDurably(file, `${lines.join('\n')}\n`, 0o600);
  if (key === undefined) await removeFile(keyFile);
}

/** Copies what `writeConfig` has written into another folder. The copy needs no file of the original. */
export async function copyConfig(file: string, to: string): Promise<void> {
  const from = join(file, '..');
  await makeFolder(to);
  for (const path of filesOf(file).toReversed()) {
    const text = await ifExists(readFile(path, 'utf8'));
    const moved = text?.replaceAll(`=${from}/pgbackrest-`, () => `=${to}/pgbackrest-`);
    if (moved !== undefined) await replaceDurably(join(to, basename(path)), moved, 0o600);
  }
}

/** Deletes what `writeConfig` has written. */
export async function removeConfig(file: string): Promise<void> {
  for (const path of filesOf(file)) await removeFile(path);
}

function filesOf(file: string): readonly string[] {
  const folder = join(file, '..');
  return [file, statePath(folder, 'pgbackrest-key.json'), join(folder, 'pgbackrest-ca.crt')];
}

function section(name: string, options: Readonly<Record<string, string>>): readonly string[] {
  return [`[${name}]`, ...Object.entries(options).map(([option, value]) => `${option}=${value}`)];
}

/** The options of the repository, without the prefix `repo1-`. */
export type RepositorySettings = Readonly<Record<string, string>>;

export async function readRepositorySettings(file: string): Promise<RepositorySettings> {
  const lines = (await readFile(file, 'utf8')).matchAll(/^repo1-([\w-]+)=(.*)$/gm);
  return Object.fromEntries([...lines].map(([, name = '', value = '']) => [name, value.trim()]));
}

export const usesInstanceRole = (settings: RepositorySettings): boolean =>
  settings[`${settings['type'] ?? ''}-key-type`] === 'auto';

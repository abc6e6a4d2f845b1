import { join } from 'node:path';
import type { BackupPolicy, Repository } from '../domain/backup.js';
import { makeFolder, replaceDurably } from '../postgres/server/files.js';
import type { ServerOptions } from '../postgres/server/options.js';

/** The part of the policy that pgBackRest needs. */
export interface ToolPolicy extends Pick<BackupPolicy, 'keep'> {
  /** The administrator's options for pgBackRest. They replace pgcm's defaults. */
  readonly toolOptions?: Readonly<Record<string, string>> | undefined;
}

/** Writes pgBackRest's configuration. It has secrets, so only the owner can read it. */
export async function writeConfig(
  file: string,
  server: ServerOptions,
  { options, authority }: Repository,
  { keep, toolOptions }: ToolPolicy,
): Promise<void> {
  const { dataDirectory, local } = server;
  const folder = join(file, '..');
  const caFile = join(folder, 'pgbackrest-ca.crt');
  await makeFolder(folder);
  if (authority !== '') await replaceDurably(caFile, authority);
  const repository = {
    ...options,
    ...(authority !== '' && { 'storage-ca-file': caFile }),
    bundle: 'y',
    'retention-full': String(Number.parseInt(keep, 10)),
    'retention-full-type': keep.endsWith('d') ? 'time' : 'count',
  };
  // Without archive-push-queue-max, pgBackRest never drops WAL.
  const global = {
    ...Object.fromEntries(Object.entries(repository).map(([name, value]) => [`repo1-${name}`, value])),
    'compress-type': 'zst',
    'process-max': '2',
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
    ...section('global', global),
    ...section('pgcm', {
      'pg1-path': dataDirectory,
      'pg1-socket-path': local.socketDir,
      'pg1-port': String(local.port),
      'pg1-user': local.user,
    }),
  ];
  await replaceDurably(file, `${lines.join('\n')}\n`, 0o600);
}

function section(name: string, options: Readonly<Record<string, string>>): readonly string[] {
  return [`[${name}]`, ...Object.entries(options).map(([option, value]) => `${option}=${value}`)];
}

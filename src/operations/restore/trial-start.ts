import { copyFile, readFile, stat, writeFile } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { describeError, PgcmError } from '../../domain/errors.js';
import type { DataControlFile } from '../../adapters/postgres/data/control-file.js';
import { outerFoldersOf } from '../../adapters/postgres/disk/layout.js';
import type { Sandbox } from '../../adapters/postgres/disk/sandbox.js';
import { removeUnfitHistories } from '../../adapters/postgres/wal/histories.js';
import type { ServerOptions } from '../../adapters/postgres/options.js';
import type { Settings } from '../../adapters/postgres/settings/settings.js';
import {
  configuredValue,
  startArguments,
  startSettings,
} from '../../adapters/postgres/process/start-settings.js';
import { removeFile } from '../../util/files/folders.js';
import { killRestored, type SeparateServer } from './separate-server.js';
import { shutDownAs } from '../../adapters/postgres/output/data-state.js';

/** What the running member holds, or what would reach beyond the sandbox. PostgreSQL still checks the configured values. */
const BESIDE_MEMBER: Settings = {
  shared_buffers: '16MB',
  huge_pages: 'off',
  external_pid_file: '',
  unix_socket_group: '',
  logging_collector: 'off',
  log_destination: 'stderr',
  log_min_messages: 'warning',
  archive_mode: 'on',
  restore_command: '',
  archive_cleanup_command: '',
  primary_conninfo: '',
};

/**
 * Starts data as pgcm will start it: as a standby, with the member's own configuration. Then logs in as pgcm does.
 * @throws PgcmError `refused`
 */
export async function trialStart(
  member: ServerOptions,
  server: SeparateServer,
  control: DataControlFile,
  signal: AbortSignal,
): Promise<void> {
  const { data, folder } = server;
  const options = { ...member, dataDirectory: data };
  const refusal = (why: string): PgcmError =>
    new PgcmError(
      'refused',
      `PostgreSQL does not work with the data in ${data} and the configuration of ${member.member}: ${why}. No member was stopped. Correct that, and run the command again`,
    );
  const [controlFile, controlCopy] = [join(data, 'global', 'pg_control'), join(folder, 'pg_control')];
  // Kept data may have fetched the history of the restore, as a standby. Every start removes that.
  await removeUnfitHistories(data, control);
  await copyFile(controlFile, controlCopy);
  // With a copy of the control file, the data stays that of a stopped primary. A replay after a crash needs the real one.
  const redirects = new Map(shutDownAs(control) === 'primary' ? [[controlFile, controlCopy]] : []);
  try {
    await launchAsStandby(options, server, control, { redirects }, signal);
    if (!(await server.untilReady(signal))) throw refusal(await server.failure());
    await server.query('SELECT', signal).catch((error: unknown) => {
      throw refusal(describeError(error));
    });
    await server.shutDown(signal);
  } finally {
    await killRestored(data);
    await removeFile(keyCopyIn(folder));
  }
}

export const keyCopyIn = (folder: string): string => join(folder, 'key');

/** Starts the data of `options` in the sandbox, with its own configuration, but cut off from other members and the archive. */
export async function launchAsStandby(
  options: ServerOptions,
  server: SeparateServer,
  control: DataControlFile,
  { redirects = new Map(), settings }: Pick<Sandbox, 'redirects'> & { readonly settings?: Settings },
  signal: AbortSignal,
): Promise<void> {
  const { data, folder } = server;
  const overrides = {
    ...(await startSettings(options, control, signal)),
    ...BESIDE_MEMBER,
    ...(await ownKey(options, keyCopyIn(folder), signal)),
    ...(Number(await readFile(join(data, 'PG_VERSION'), 'utf8')) < 15 && {
      stats_temp_directory: 'pg_stat_tmp',
    }),
    ...settings,
  };
  const writable = [...(await outerFoldersOf(data)).values()];
  await server.launch(startArguments(options), overrides, { writable, redirects, kept: data });
}

/** PostgreSQL accepts a key of root, such as Debian's. But in the sandbox, root's files seem to belong to nobody. */
async function ownKey(options: ServerOptions, copy: string, signal: AbortSignal): Promise<Settings> {
  const path = resolve(options.dataDirectory, (await configuredValue(options, 'ssl_key_file', signal)) ?? '');
  const [found, key] = [await stat(path).catch(() => undefined), await readFile(path).catch(() => undefined)];
  if (key === undefined || found?.uid !== 0 || (found.mode & 0o037) !== 0) return {};
  await writeFile(copy, key, { mode: 0o600 });
  return { ssl_key_file: copy };
}

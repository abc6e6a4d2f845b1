import { readdir, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/clock.js';
import { exec, execOk } from '../../util/exec.js';
import type { ServerOptions } from './options.js';
import { programOf } from './programs.js';

/**
 * The time limit for archive_command and restore_command. pgcm runs these commands itself before it starts PostgreSQL,
 * so a command that hangs would block the start.
 */
const LIMIT: Milliseconds = 10_000;

/**
 * Archives the complete WAL files that this member wrote as a primary and has not archived yet. This must happen before
 * this member starts as a standby, because a standby deletes these files without archiving them. The new primary does
 * not archive them either.
 * @throws PgcmError if archive_command fails, or takes too long
 */
export async function archiveLeftWal(options: ServerOptions, signal: AbortSignal): Promise<void> {
  const { dataDirectory } = options;
  const folder = join(dataDirectory, 'pg_wal', 'archive_status');
  const names = (await readdir(folder).catch(() => [])).filter((name) => name.endsWith('.ready')).sort();
  // Only archive_mode = on needs this function. With archive_mode = always, a standby archives these files itself.
  if (names.length === 0 || (await settingOf(options, 'archive_mode', signal)) !== 'on') return;
  const command = await settingOf(options, 'archive_command', signal);
  if (command === '') return;
  const end = monotonic() + LIMIT;
  for (const name of names.map((one) => one.slice(0, -'.ready'.length))) {
    const timeout = Math.max(1, end - monotonic());
    await execOk('env', inShell(options, command, name, `pg_wal/${name}`), { signal, timeout });
    await rename(join(folder, `${name}.ready`), join(folder, `${name}.done`));
  }
}

/** Whether restore_command can fetch this WAL file from the archive. */
export async function isInArchive(
  options: ServerOptions,
  name: string,
  signal: AbortSignal,
): Promise<boolean> {
  const command = await settingOf(options, 'restore_command', signal);
  if (command === '') return false;
  // This is only a test of restore_command, so the restored file is deleted. PostgreSQL fetches it again later.
  const path = 'pg_wal/pgcm_restored';
  const { status } = await exec('env', inShell(options, command, name, path), { signal, timeout: LIMIT });
  await rm(join(options.dataDirectory, path), { force: true });
  return status === 0;
}

/** Returns the arguments for `env` that run a command as PostgreSQL would: in a shell, with %p and %f replaced. */
function inShell(
  { dataDirectory }: ServerOptions,
  command: string,
  name: string,
  path: string,
): readonly string[] {
  const values: Readonly<Record<string, string>> = { '%p': path, '%f': name, '%%': '%' };
  return ['-C', dataDirectory, 'sh', '-c', command.replace(/%[pf%]/g, (key) => values[key] ?? key)];
}

/** The value that PostgreSQL would use for the setting `name` if it were started now. */
async function settingOf(options: ServerOptions, name: string, signal: AbortSignal): Promise<string> {
  const program = await programOf(options, 'postgres');
  const args = [...startArguments(options), '-C', name];
  const { stdout } = await execOk(program, args, { signal, timeout: LIMIT });
  return stdout.trim();
}

/**
 * The command-line arguments for starting PostgreSQL. They name only the data directory and the configuration file.
 * Other settings belong in configuration files, because a reload cannot change a setting given on the command line.
 */
export function startArguments({ dataDirectory, configFile }: ServerOptions): readonly string[] {
  return ['-D', dataDirectory, ...(configFile === '' ? [] : ['-c', `config_file=${configFile}`])];
}

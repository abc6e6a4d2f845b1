import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { PgcmError } from '../../../domain/errors.js';
import type { WalReceipt } from '../../../domain/permits/unarchived-wal.js';
import type { Milliseconds } from '../../../domain/time.js';
import { encodeExactly, FOREIGN_BYTE } from '../../../util/files/editable-text.js';
import { exec, execOk, type ExecOptions, WHILE_ADVANCING } from '../../../util/exec.js';
import { removeFile } from '../../../util/files/folders.js';
import { ifExists } from '../../../util/files/if-exists.js';
import { directCommand, fetchCommand } from './backup-archive.js';
import type { ServerOptions } from '../options.js';
import { PAUSED_COMMAND } from '../settings/settings.js';
import { valueInMainFile, configuredValue } from '../process/start-settings.js';
import { statePath } from '../../../util/files/state-paths.js';

/** The time limit for one background call of archive_command or restore_command. Only a call that hangs reaches it. */
const COMMAND_LIMIT: Milliseconds = 3_600_000;

/** The characters that mean nothing to a shell. Users expect %p to consist of them, and seldom quote it. */
const PLAIN_PATH = /^[\w./+-]+$/;

/**
 * Runs archive_command for the file `name` in `folder`.
 * @throws PgcmError if the command fails
 */
export async function runArchiveCommand(
  options: ServerOptions,
  command: string,
  { folder, name }: { readonly folder: string; readonly name: string },
  signal: AbortSignal,
): Promise<WalReceipt> {
  // The error message leaves the command out, because a command can contain a password.
  const how = { signal, timeout: COMMAND_LIMIT, what: 'archive_command' };
  const direct = directCommand(options, command, join(folder, name));
  await execOk('env', inShell(options, direct, name, folder, name), how);
  return { accepted: name };
}

/** Fetches a file from the archive. Returns undefined if restore_command fails. */
export type Fetch = (name: string, signal: AbortSignal) => Promise<Buffer | undefined>;

/**
 * Returns undefined if restore_command is not set, or is paused. The purpose `for-recovery` ignores a pause.
 * @param purpose names the temporary file, so that different tasks can fetch files at the same time
 * @param onTrouble gets the last words of a command that has failed otherwise than for a missing file
 */
export async function archiveReader(
  options: ServerOptions,
  purpose: string,
  signal: AbortSignal,
  timeout: ExecOptions['timeout'] = COMMAND_LIMIT,
  onTrouble?: (why: string) => void,
): Promise<Fetch | undefined> {
  const own = async (): Promise<string | undefined> =>
    fetchCommand(options, await configuredValue(options, 'archive_command', signal));
  const configured = await configuredValue(options, 'restore_command', signal);
  const command =
    (purpose === 'for-recovery' ? await unpaused(options, configured, signal) : configured) || (await own());
  if (command === undefined || command.startsWith(PAUSED_COMMAND)) return undefined;
  const [folder, file] = [options.stateDirectory, `restored-${purpose}` as const];
  const path = statePath(folder, file);
  return async (name, on) => {
    const how: ExecOptions = { signal: on, timeout, what: 'restore_command' };
    try {
      await removeFile(path);
      const { status, stdout, stderr } = await exec(
        'env',
        inShell(options, command, name, folder, file),
        how,
      );
      if (status > 1) onTrouble?.((stderr.trim() || stdout.trim()).split('\n')[0] || `exit status ${status}`);
      return status === 0 ? await ifExists(readFile(path)) : undefined;
    } finally {
      await removeFile(path);
    }
  };
}

/** A pause lasts from a start until the standby streams. So a survivor that has restarted is still in it. */
async function unpaused(
  options: ServerOptions,
  command: string | undefined,
  signal: AbortSignal,
): Promise<string | undefined> {
  if (command?.startsWith(PAUSED_COMMAND.trimEnd()) !== true) return command;
  return command.slice(PAUSED_COMMAND.length) || (await valueInMainFile(options, 'restore_command', signal));
}

/**
 * Copies WAL files from the archive of pgcm's backups. The path is a plain one, relative to the data directory.
 * @returns undefined if this member has no such archive
 */
export async function ownArchiveReader(
  options: ServerOptions,
  signal: AbortSignal,
): Promise<((name: string, path: string, signal: AbortSignal) => Promise<void>) | undefined> {
  const command = fetchCommand(options, await configuredValue(options, 'archive_command', signal));
  if (command === undefined) return undefined;
  return async (name, path, on) => {
    const what = `${options.member} tried to read the WAL file ${name} from the archive`;
    const args = inShell(options, command, name, '.', path);
    const { status, stderr } = await exec('env', args, { signal: on, timeout: WHILE_ADVANCING, what });
    if (status === 0) return;
    // Later lines can have the headers of a request.
    const why = status === 1 ? 'it is not there' : stderr.trim().split('\n')[0]?.slice(0, 300);
    throw new PgcmError('unavailable', `${what}: ${why ?? ''}. See: pgcm backup list`);
  };
}

/** Whether this member can get this WAL file from an archive. */
export async function isInArchive(
  options: ServerOptions,
  name: string,
  signal: AbortSignal,
): Promise<boolean> {
  const fetch = await archiveReader(options, 'for-rewind', signal, WHILE_ADVANCING);
  return (await fetch?.(name, signal)) !== undefined;
}

/**
 * Returns the arguments for `env` that run a command as PostgreSQL would: in a shell in the data directory, with %p, %f
 * and %r replaced. If a shell would misread the path of `folder`, the command runs in that folder instead.
 */
function inShell(
  { dataDirectory }: ServerOptions,
  command: string,
  name: string,
  folder: string,
  file: string,
): readonly string[] {
  const [cwd, path] = PLAIN_PATH.test(folder) ? [dataDirectory, join(folder, file)] : [folder, file];
  // With this value of %r, a command that cleans up the archive removes nothing.
  const values: Readonly<Record<string, string>> = {
    '%p': path,
    '%f': name,
    '%r': '0'.repeat(24),
    '%%': '%',
  };
  return ['-C', cwd, ...shellFor(command.replace(/%[pfr%]/g, (key) => values[key] ?? key))];
}

/** Node.js passes arguments only as UTF-8. So other bytes, such as a path in Latin-1, travel as escapes for printf. */
function shellFor(command: string): readonly string[] {
  if (!FOREIGN_BYTE.test(command)) return ['sh', '-c', command];
  const escaped = encodeExactly(command)
    .toString('latin1')
    .replace(/[\\\x80-\xFF]/g, (byte) => `\\0${byte.charCodeAt(0).toString(8)}`);
  return ['sh', '-c', 'exec sh -c "$(printf %b "$1")"', 'sh', escaped];
}

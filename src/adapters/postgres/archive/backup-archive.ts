import { readdir, unlink } from 'node:fs/promises';
import { join } from 'node:path';
import { ARCHIVE_COMMAND } from '../../../domain/backup/backup.js';
import type { Configuration } from '../../../domain/operations/spec.js';
import { ifExists } from '../../../util/files/if-exists.js';
import { shellWord } from '../../../util/text/shell-word.js';
import type { ServerOptions } from '../options.js';
import { DATA_DIRECTORY_VARIABLE } from '../process/processes.js';
import { statePath } from '../../../util/files/state-paths.js';

/** The commands with which this member reaches the WAL archive of pgcm's own backups. */

/** pgBackRest's exit status if its background process has not answered. That process may still be writing the file. */
const TIMED_OUT = 82;

const word = (text: string): string => shellWord(text).replaceAll('%', '%%');

/** Stores one file, from any folder. Earlier releases gave PostgreSQL this command too. */
function pushCommand({ stateDirectory }: ServerOptions): string {
  return ARCHIVE_COMMAND.replace('STATE', () => word(stateDirectory));
}

/**
 * A background process stores all waiting files in parallel. The variable lets pgcm end that process together with
 * PostgreSQL. It cannot work if the state directory is full, so the plain command follows after an error.
 */
function archiverCommand(options: ServerOptions): string {
  const [mark, push] = [`${DATA_DIRECTORY_VARIABLE}=${word(options.dataDirectory)}`, pushCommand(options)];
  return `${mark} ${push} --archive-async || { [ $? != ${TIMED_OUT} ] && ${push}; }`;
}

export function withOwnArchive(options: ServerOptions, wanted: Configuration): Configuration {
  if (wanted.settings['archive_command'] !== ARCHIVE_COMMAND) return wanted;
  return { ...wanted, settings: { ...wanted.settings, archive_command: archiverCommand(options) } };
}

export function isOwnArchive(options: ServerOptions, archiveCommand: string | undefined): boolean {
  return archiveCommand === archiverCommand(options) || archiveCommand === pushCommand(options);
}

/** What pgcm runs in place of `archiveCommand`. Only PostgreSQL's archiver may use the background process. */
export function directCommand(options: ServerOptions, archiveCommand: string, path: string): string {
  // pgBackRest needs the whole path, even if it has blanks.
  return isOwnArchive(options, archiveCommand)
    ? pushCommand(options).replace(/%p$/, () => word(path))
    : archiveCommand;
}

/**
 * Such a member has no restore_command, because a promotion would wait for the repository. pgcm itself reads the archive
 * with this command.
 * @returns undefined unless `archiveCommand` is that of pgcm's backups
 */
export function fetchCommand(options: ServerOptions, archiveCommand: string | undefined): string | undefined {
  return isOwnArchive(options, archiveCommand)
    ? pushCommand(options).replace(/archive-push %p$/, 'archive-get %f %p')
    : undefined;
}

/** Here the background process acknowledges the files that it has stored. Each repository has a folder of its own. */
export function acknowledgementsIn(stateDirectory: string): string {
  return statePath(stateDirectory, 'pgbackrest-spool');
}

/**
 * An acknowledgement has only the name of a file, and after a rewind, a restore or an upgrade, the name can mean another
 * file. Call this before each start.
 */
export async function forgetAcknowledgements({ stateDirectory }: ServerOptions): Promise<void> {
  const folder = acknowledgementsIn(stateDirectory);
  for (const name of (await ifExists(readdir(folder, { recursive: true }))) ?? []) {
    if (name.endsWith('.ok')) await unlink(join(folder, name));
  }
}

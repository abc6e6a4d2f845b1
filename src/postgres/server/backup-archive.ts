import { ARCHIVE_COMMAND } from '../../domain/backup.js';
import type { Configuration } from '../../domain/spec.js';
import { shellWord } from '../../util/shell-word.js';
import type { ServerOptions } from './options.js';

/** The commands with which this member reaches the WAL archive of pgcm's own backups. */

function pushCommand({ stateDirectory }: ServerOptions): string {
  return ARCHIVE_COMMAND.replace('STATE', () => shellWord(stateDirectory).replaceAll('%', '%%'));
}

export function withOwnArchive(options: ServerOptions, wanted: Configuration): Configuration {
  if (wanted.settings['archive_command'] !== ARCHIVE_COMMAND) return wanted;
  return { ...wanted, settings: { ...wanted.settings, archive_command: pushCommand(options) } };
}

/**
 * Such a member has no restore_command, because a promotion would wait for the repository. pgcm itself reads the archive
 * with this command.
 * @returns undefined unless `archiveCommand` is that of pgcm's backups
 */
export function fetchCommand(options: ServerOptions, archiveCommand: string | undefined): string | undefined {
  return archiveCommand === pushCommand(options)
    ? archiveCommand.replace(/archive-push %p$/, 'archive-get %f %p')
    : undefined;
}

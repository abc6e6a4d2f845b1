import type { Limit } from '../../../domain/time.js';
import { runWithDeadline } from '../../../util/time/deadline.js';
import { writeConfigFile } from '../../templates/replace-file.js';

/** Gives a configuration file of PgBouncer its text for the next RELOAD. */
export interface IniWriter {
  write(text: string, signal: AbortSignal): Promise<'written' | 'unchanged'>;
  /** Runs the read of a file that the text is made from. Undefined means: go on with its last version. */
  refresh<T>(read: () => Promise<T>): Promise<T | undefined>;
}

/** Waits for the disk. `StagedFile` does not. */
export function directWriter(path: string, timeout: Limit): IniWriter {
  return {
    write: (text, signal) =>
      runWithDeadline(`writing ${path}`, timeout, signal, (on) => writeConfigFile(path, text, on)),
    refresh: (read) => read(),
  };
}

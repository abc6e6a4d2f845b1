import { env } from 'node:process';
import type { Log } from '../../domain/log.js';
import type { Milliseconds } from '../../domain/time.js';
import type { PgBouncer } from '../../adapters/pgbouncer/console.js';
import { StagedFile } from '../../adapters/pgbouncer/loading/staged-file.js';

export interface StagedFiles {
  readonly services: readonly StagedFile[];
  /** Undefined if the proxy has no folder in memory. */
  add(path: string, readers: readonly PgBouncer[]): StagedFile | undefined;
}

/** The folder that systemd keeps in memory for this unit, or ''. */
export const runtimeFolder = (): string => env['RUNTIME_DIRECTORY']?.split(':')[0] ?? '';

/** @param folder gets the copies */
export function stagedFiles(timeout: Milliseconds, log: Log, folder = runtimeFolder()): StagedFiles {
  const services: StagedFile[] = [];
  return {
    services,
    add(path, readers) {
      if (folder === '') return undefined;
      const file = new StagedFile(
        path,
        readers.map(({ loader }) => loader),
        { folder, timeout, log },
      );
      services.push(file);
      return file;
    },
  };
}

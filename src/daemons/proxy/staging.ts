import type { PgBouncer } from '../../adapters/pgbouncer/console.js';
import { StagedFile, type Staging } from '../../adapters/pgbouncer/loading/staged-file.js';
import { runtimeFolder } from './runtime.js';

export interface StagedFiles {
  readonly services: readonly StagedFile[];
  /** Undefined if the proxy has no folder in memory. */
  add(path: string, readers: readonly PgBouncer[]): StagedFile | undefined;
}

/** @param folder gets the copies */
export function stagedFiles(options: Omit<Staging, 'folder'>, folder = runtimeFolder()): StagedFiles {
  const services: StagedFile[] = [];
  return {
    services,
    add(path, readers) {
      if (folder === '') return undefined;
      const file = new StagedFile(
        path,
        readers.map(({ loader }) => loader),
        { ...options, folder },
      );
      services.push(file);
      return file;
    },
  };
}

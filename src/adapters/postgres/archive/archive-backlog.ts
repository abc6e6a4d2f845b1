import { stat } from 'node:fs/promises';
import type { Milliseconds } from '../../../domain/time.js';
import { runWithDeadline } from '../../../util/time/deadline.js';
import { ifExists } from '../../../util/files/if-exists.js';
import type { ServerOptions } from '../options.js';
import { spoolRoot, WalSpool } from './wal-spool.js';

/** The WAL files that pgcm has taken over from PostgreSQL, and has not archived yet. */
export interface ArchiveBacklog {
  readonly files: number;
  /** The file that has waited longest, and for how long. Undefined if there are no files. */
  readonly oldest: { readonly name: string; readonly age: Milliseconds } | undefined;
  /** Why the last attempt to archive one of the files failed. It can contain the output of archive_command. */
  readonly error: string | undefined;
}

const LIMIT: Milliseconds = 2_000;

/** Reads only pgcm's state directory, so it also works while PostgreSQL is down. */
export function archiveBacklog(
  options: Pick<ServerOptions, 'stateDirectory'>,
  signal: AbortSignal,
): Promise<ArchiveBacklog> {
  return runWithDeadline(`reading ${spoolRoot(options)}`, LIMIT, signal, async () => {
    const waiting: { name: string; age: Milliseconds }[] = [];
    let error: string | undefined;
    for (const spool of await WalSpool.all(options)) {
      const names = await spool.names();
      if (names.length > 0) error ??= await spool.error();
      for (const name of names) {
        const found = await ifExists(stat(spool.path(name)));
        if (found !== undefined) waiting.push({ name, age: Math.max(0, Date.now() - found.mtimeMs) });
      }
    }
    return { files: waiting.length, oldest: waiting.sort((a, b) => b.age - a.age)[0], error };
  });
}

import { execFileSync } from 'node:child_process';
import { readFileSync, renameSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';

/**
 * Makes the next start of a stopped PostgreSQL hang before the replay, until the returned function is called. For that,
 * a named pipe replaces a file that the startup process reads.
 */
export function delayStartup(data: string): () => Promise<void> {
  const file = join(data, 'pg_logical', 'replorigin_checkpoint');
  const content = readFileSync(file);
  // The file itself comes back later, because PostgreSQL must own it.
  const kept = `${file}.kept`;
  renameSync(file, kept);
  execFileSync('mkfifo', [file]);
  return async () => {
    await writeFile(file, content);
    renameSync(kept, file);
  };
}

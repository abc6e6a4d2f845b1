import { open } from 'node:fs/promises';
import { join } from 'node:path';
import { TEST_FLUSHES } from '../../../domain/cluster/preparation.js';
import { removeFile } from '../../../util/files/folders.js';

/** Overwrites one page and syncs it, as a commit does. Unlike a commit, this works on a standby too. */
export async function testFlushes(dataDirectory: string): Promise<void> {
  // After a crash, PostgreSQL removes files with this prefix.
  const path = join(dataDirectory, 'pg_wal', 'xlogtemp.pgcm');
  const file = await open(path, 'w', 0o600);
  try {
    for (let round = 0; round < TEST_FLUSHES; round += 1) {
      await file.write(Buffer.alloc(8_192, round), 0, undefined, 0);
      await file.datasync();
    }
  } finally {
    await file.close();
    await removeFile(path);
  }
}

import { open, readFile, stat } from 'node:fs/promises';
import type { Milliseconds } from '../../../domain/time.js';
import { monotonic } from '../../../util/time/clock.js';

const PIECE_BYTES = 1_024 ** 2;
/** On a disk with very slow syncs, the pieces would take too long. After this time, the rest gets a single sync. */
const PIECES_LIMIT: Milliseconds = 2_000;

/**
 * Copies a WAL segment on a primary's disk, and syncs the copy. A commit's sync queues behind whatever the disk is
 * writing. So each piece is synced by itself, and a commit waits for one piece instead of the whole segment.
 * @param hurry makes the copy finish as fast as it can, for example because the server is about to stop
 */
export async function copySegment(source: string, target: string, hurry: AbortSignal): Promise<void> {
  const { mode } = await stat(source);
  // PostgreSQL may recycle the source soon, so all of it is read first.
  const content = await readFile(source);
  const file = await open(target, 'w', 0o600);
  try {
    await file.chmod(mode & 0o777);
    const end = monotonic() + PIECES_LIMIT;
    for (let offset = 0; offset < content.length; offset += PIECE_BYTES) {
      if (offset > 0 && monotonic() < end && !hurry.aborted) await file.datasync();
      await file.writeFile(content.subarray(offset, offset + PIECE_BYTES));
    }
    await file.sync();
  } finally {
    await file.close();
  }
}

import { join } from 'node:path';
import type { PgBackRest } from '../../adapters/pgbackrest/pgbackrest.js';
import { beginOf } from '../../adapters/postgres/wal/wal-segment.js';
import { removeFile } from '../../util/files/folders.js';
import type { SeparateServer } from './separate-server.js';
import { readWal } from '../../adapters/postgres/wal/wal-reader.js';

export interface ReplayEnd {
  /** The name of the last segment that the replay was given. */
  readonly segment: string;
  readonly segmentSize: number;
  readonly reached: bigint;
}

/**
 * PostgreSQL takes a damaged record for the end of the WAL. An archived segment is complete, so a sound replay stops in it
 * only before a record that continues in the next one.
 */
export async function hasEndedEarly(
  tool: Pick<PgBackRest, 'fetch'>,
  server: Pick<SeparateServer, 'folder' | 'data'>,
  { segment, segmentSize, reached }: ReplayEnd,
  signal: AbortSignal,
): Promise<boolean> {
  const begin = beginOf(segment, segmentSize);
  const written = begin + BigInt(segmentSize);
  if (reached <= begin) return true;
  if (reached >= written) return false;
  const path = join(server.folder, segment);
  try {
    await tool.fetch(segment, path, server.data, signal);
    const { end, why } = await readWal({ path, name: segment, segmentSize }, reached, { signal, written });
    return end > reached || why !== 'cut';
  } catch {
    signal.throwIfAborted();
    // A repository that fails now is no evidence of damage, and must not cost a finished restore.
    return false;
  } finally {
    await removeFile(path);
  }
}

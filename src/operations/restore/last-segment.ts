import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { PgBackRest } from '../../adapters/pgbackrest/pgbackrest.js';
import { beginOf, continuesInNextSegment } from '../../adapters/postgres/wal/wal-segment.js';
import { removeFile } from '../../util/files/folders.js';
import type { SeparateServer } from './separate-server.js';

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
  const offset = Number(reached - beginOf(segment, segmentSize));
  if (offset <= 0) return true;
  if (offset >= segmentSize) return false;
  const path = join(server.folder, segment);
  try {
    await tool.fetch(segment, path, server.data, signal);
    return !continuesInNextSegment(await readFile(path), offset);
  } catch {
    signal.throwIfAborted();
    // A repository that fails now is no evidence of damage, and must not cost a finished restore.
    return false;
  } finally {
    await removeFile(path);
  }
}

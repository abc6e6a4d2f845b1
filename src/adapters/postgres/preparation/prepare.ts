import type { CachedRelation, Preparation } from '../../../domain/cluster/preparation.js';
import type { Milliseconds } from '../../../domain/time.js';
import { runWithDeadline } from '../../../util/time/deadline.js';
import { withConnection } from '../client/connection.js';
import type { ServerOptions } from '../options.js';
import { listCache, loadCache } from './cache.js';
import { fillSegment } from './fill-segment.js';
import { readyWal } from './future-segments.js';
import { testFlushes } from './test-flushes.js';

/** The caller has a shorter limit, and cancels the work. This one ends it if the caller's host is gone. */
const LIMIT: Milliseconds = 3_600_000;

/** See `Prepare`. */
export function prepare(
  { local, dataDirectory }: Pick<ServerOptions, 'local' | 'dataDirectory'>,
  { task, cached }: Preparation,
  signal: AbortSignal,
): Promise<readonly CachedRelation[]> {
  if (task === 'flush')
    return runWithDeadline(`writing to ${dataDirectory}`, LIMIT, signal, () =>
      testFlushes(dataDirectory).then(() => []),
    );
  if (task === 'load-cache')
    return runWithDeadline(`reading ${dataDirectory}`, LIMIT, signal, (on) =>
      loadCache(dataDirectory, cached, on).then(() => []),
    );
  return withConnection(local, LIMIT, signal, async (connection, on) => {
    if (task === 'list-cache') return listCache(connection);
    if (task === 'ready-wal') await readyWal(dataDirectory, connection, on);
    else await fillSegment(connection, task === 'fill-most' ? 'most' : 'rest', on);
    return [];
  });
}

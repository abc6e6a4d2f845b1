import { PgBackRest } from '../../../adapters/pgbackrest/pgbackrest.js';
import { readControl } from '../../../adapters/postgres/data/control-file.js';
import { forLongWork } from '../../../adapters/postgres/data/patience.js';
import { namesIn } from '../../../adapters/postgres/disk/layout.js';
import type { ServerOptions } from '../../../adapters/postgres/options.js';
import { shutDownAs } from '../../../adapters/postgres/output/data-state.js';
import { endOfWal } from '../../../adapters/postgres/wal/wal-end.js';
import { beginOf, SEGMENT_NAME, timelineOf } from '../../../adapters/postgres/wal/wal-segment.js';
import { PgcmError } from '../../../domain/errors.js';
import { formatPosition } from '../../../domain/replication/wal-position.js';
import { statePath } from '../../../util/files/state-paths.js';
import { lastSegment } from '../../backup/archive-end.js';

/**
 * Kept data may have lost the tail of its WAL. If it then went on in its own timeline, it would write a segment that the
 * archive has with other bytes, and the archiver would fail for good.
 * @throws PgcmError `refused`, or the error of a repository that could have such a segment
 */
export async function requireWholeWal(
  member: ServerOptions,
  folder: string,
  signal: AbortSignal,
  tool: Pick<PgBackRest, 'place' | 'inventory' | 'list'> = new PgBackRest(member),
): Promise<void> {
  const options = { ...forLongWork(member), dataDirectory: folder };
  const control = await readControl(options, signal);
  const { timeline, position } = await endOfWal(options, control, signal);
  const size = BigInt(control.segmentSize);
  const begins = (await namesIn(statePath(member.stateDirectory, 'wal-spool')))
    .filter((name) => SEGMENT_NAME.test(name) && timelineOf(name) === timeline)
    .map((name) => beginOf(name, control.segmentSize));
  try {
    if ((await tool.place()) !== undefined) {
      const { archives } = await tool.inventory(signal);
      begins.push(await lastSegment(tool, { archives, timeline, switches: [] }, size, 0n, signal));
    }
  } catch (error) {
    // An undo must work without the repository. A primary that has shut down has written the end of its timeline itself.
    if (signal.aborted || shutDownAs(control) !== 'primary') throw error;
  }
  if (begins.some((begin) => begin + size > position))
    throw new PgcmError(
      'refused',
      `the WAL in ${folder} ends at ${formatPosition(position)}, but the archive has more of it. To get those commits too, use: pgcm restore --to TIME`,
    );
}

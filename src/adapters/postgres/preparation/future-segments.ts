/** The files in a standby's pg_wal that wait for their use. While clients wait, one too few or many too many cost time. */
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { z } from 'zod';
import { removeFile } from '../../../util/files/folders.js';
import type { Session } from '../client/connection.js';
import { beginOf, isUnused, SEGMENT_NAME } from '../wal/wal-segment.js';

/** A promotion renames this many future segments, and deletes all others, one by one. */
const KEPT = 10;

/**
 * A restartpoint writes about as much as the WAL since the last one. A long one could still run during the promotion,
 * and the checkpointer releases no commit until it has ended. That would cost far more than the syncs that it saves.
 */
const SHORT_RESTARTPOINT_BYTES = 64 * 1_024 ** 2;

const STANDBY = `
  SELECT (greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn()) - '0/0')::text AS position,
         pg_size_bytes(current_setting('wal_segment_size'))::float8 AS size,
         (pg_last_wal_replay_lsn() - (pg_control_checkpoint()).redo_lsn)::float8 AS unsaved
  WHERE pg_is_in_recovery()`;

const standby = z.object({ position: z.coerce.bigint(), size: z.number(), unsaved: z.number() }).optional();

/** Does nothing on a primary. */
export async function readyWal(
  dataDirectory: string,
  connection: Session,
  signal: AbortSignal,
): Promise<void> {
  const found = standby.parse((await connection.query(STANDBY))[0]);
  if (found === undefined) return;
  const { position, size, unsaved } = found;
  const folder = join(dataDirectory, 'pg_wal');
  const future = async (): Promise<readonly string[]> =>
    (await readdir(folder))
      .filter((name) => SEGMENT_NAME.test(name) && beginOf(name, size) > position)
      .sort((one, other) => Number(beginOf(one, size) - beginOf(other, size)));
  // The old primary writes its last record into the next segment. A restartpoint creates that file, but only this late.
  const isLate = Number(position % BigInt(size)) >= 0.75 * size;
  const lacksNext = isLate && (await future()).length === 0;
  // A restartpoint also saves the slots that have moved. Otherwise the new primary does that while commits wait.
  if (lacksNext || unsaved <= SHORT_RESTARTPOINT_BYTES) await connection.query('CHECKPOINT');
  const names = await future();
  const unused = (name = ''): Promise<boolean> =>
    isUnused({ path: join(folder, name), name, segmentSize: size });
  for (let last = names.length - 1; last >= KEPT; last -= 1) {
    signal.throwIfAborted();
    // The stream goes on meanwhile. So remove a file only while the stream has not reached the ones before it.
    const name = names[last] ?? '';
    if (!(await unused(name)) || !(await unused(names[last - KEPT / 2]))) return;
    await removeFile(join(folder, name));
  }
}

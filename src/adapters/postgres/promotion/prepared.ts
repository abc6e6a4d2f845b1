import { readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { ifExists } from '../../../util/files/if-exists.js';
import type { DataControlFile } from '../data/control-file.js';

type Limits = DataControlFile['limits'];

/** The size of one lock in the state file of a prepared transaction. The file has other things too. */
const LOCK_BYTES = 32;

/** A checkpoint record is shorter than this, with the header of a WAL page. */
const CHECKPOINT_BYTES = 256n;

/**
 * Whether a stopped standby would start with these limits, given the prepared transactions in its data. PostgreSQL
 * itself finds that out only in the promotion, and then crashes.
 * @param received where its WAL ends
 */
export async function fitsPrepared(
  dataDirectory: string,
  { limits: used, checkpoint }: Pick<DataControlFile, 'limits' | 'checkpoint'>,
  received: bigint,
  wanted: Limits,
): Promise<boolean> {
  // A transaction gets its file at a checkpoint. After a clean shutdown of the primary, that is the last record.
  const isComplete = received - checkpoint <= CHECKPOINT_BYTES;
  if (!isComplete && wanted.max_prepared_transactions < used.max_prepared_transactions) return false;
  const folder = join(dataDirectory, 'pg_twophase');
  const files = await Promise.all(
    ((await ifExists(readdir(folder))) ?? []).map((name) => stat(join(folder, name))),
  );
  const locks = files.reduce((sum, { size }) => sum + size / LOCK_BYTES, 0);
  const room = wanted.max_locks_per_transaction * (wanted.max_connections + wanted.max_prepared_transactions);
  return files.length <= wanted.max_prepared_transactions && locks <= room;
}

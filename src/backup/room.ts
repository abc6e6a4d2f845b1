import { statfs } from 'node:fs/promises';
import { PgcmError } from '../domain/errors.js';
import { roundedSize } from '../util/sizes.js';

const GIGABYTE = 1_024 ** 3;

/**
 * A restore often shares its disk with a running member. So it leaves a tenth of the disk free, but at most 10 GB.
 * @throws PgcmError `refused` unless `bytes` more fit into `folder`
 */
export async function requireRoom(folder: string, bytes: number, member: string): Promise<void> {
  const { bavail, blocks, bsize } = await statfs(folder);
  const [free, reserve] = [bavail * bsize, Math.min((blocks * bsize) / 10, 10 * GIGABYTE)];
  if (free >= bytes + reserve) return;
  const needed = `${bytes === 0 ? '' : `needs ${roundedSize(bytes)}, and `}must leave ${roundedSize(reserve)} free`;
  throw new PgcmError(
    'refused',
    `${folder} on ${member} has only ${roundedSize(free)} free. The restore ${needed}`,
  );
}

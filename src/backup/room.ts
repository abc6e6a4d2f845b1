import { statfs } from 'node:fs/promises';
import { PgcmError } from '../domain/errors.js';

const GIGABYTE = 1_024 ** 3;

export const gigabytes = (bytes: number): string => `${(bytes / GIGABYTE).toFixed(1)} GB`;

/**
 * A restore often shares its disk with a running member. So it leaves a tenth of the disk free, but at most 10 GB.
 * @throws PgcmError `refused` unless `bytes` more fit into `folder`
 */
export async function requireRoom(folder: string, bytes: number, member: string): Promise<void> {
  const { bavail, blocks, bsize } = await statfs(folder);
  const [free, reserve] = [bavail * bsize, Math.min((blocks * bsize) / 10, 10 * GIGABYTE)];
  if (free >= bytes + reserve) return;
  const needed = `${bytes === 0 ? '' : `needs ${gigabytes(bytes)}, and `}must leave ${gigabytes(reserve)} free`;
  throw new PgcmError(
    'refused',
    `${folder} on ${member} has only ${gigabytes(free)} free. The restore ${needed}`,
  );
}

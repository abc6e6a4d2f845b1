/** Measures the disk that PostgreSQL really gets, because the speed of a simulated disk depends on the machine. */
import type { Playground } from '../../playground/client.js';
import { shell } from '../backup/backups.js';

export interface DiskFigures {
  /** A synced write of 8 kB into an existing file, as in a commit. */
  readonly overwrite_sync_ms: number;
  /** The same at the end of a file, which also needs the file system's journal. */
  readonly append_sync_ms: number;
  readonly megabytes_per_second: number;
}

const file = '/var/lib/postgresql/disk-check';
const syncs = 300;
const megabytes = 64;

export async function checkDisk(playground: Playground): Promise<DiskFigures> {
  const secondsOf = async (flags: string): Promise<number> => {
    const output = await shell(playground, 'pg01', `LC_ALL=C dd if=/dev/zero of=${file} ${flags} 2>&1`);
    return Number(/copied, (\S+) s/.exec(output)?.[1]);
  };
  const syncMs = async (): Promise<number> => {
    const seconds = await secondsOf(`bs=8k count=${syncs} oflag=dsync conv=notrunc`);
    return Number(((seconds * 1_000) / syncs).toFixed(2));
  };
  const figures = {
    append_sync_ms: await syncMs(),
    overwrite_sync_ms: await syncMs(),
    megabytes_per_second: Math.round(megabytes / (await secondsOf(`bs=1MB count=${megabytes} conv=fsync`))),
  };
  await shell(playground, 'pg01', `rm ${file}`);
  return figures;
}

import { statfs } from 'node:fs/promises';
import { release } from 'node:os';
import { execOk, WHILE_ADVANCING } from '../../../util/exec.js';
import { mountsIn } from '../../../util/files/folders.js';
import { outerFoldersOf, resolved } from './layout.js';
import { diskOf } from './room.js';

/** PostgreSQL's programs sync each file of the data, changed or not. One syncfs for each file system does the same. */

/** ext4, XFS, Btrfs, tmpfs and overlayfs. Others, such as FUSE, may not pass a syncfs on to their storage. */
const SYNCING: readonly number[] = [0xef53, 0x58465342, 0x9123683e, 0x01021994, 0x794c7630];

/**
 * Before Linux 5.17, syncfs does not report every failure.
 * @param types as statfs reports them
 */
export function isSyncfsSafe(kernel: string, types: readonly number[]): boolean {
  const [major = 0, minor = 0] = kernel.split('.').map((part) => Number.parseInt(part, 10));
  return major * 1_000 + minor >= 5_017 && types.every((type) => SYNCING.includes(type >>> 0));
}

/** @param folders need not exist yet */
export async function canSyncAtOnce(folders: readonly string[]): Promise<boolean> {
  const typeOf = async (folder: string): Promise<number> => (await statfs(await nearest(folder))).type;
  return isSyncfsSafe(release(), await Promise.all(folders.map(typeOf)));
}

const nearest = async (folder: string): Promise<string> => (await diskOf(folder)).folder;

/** A folder on each file system with a part of this data. */
export async function disksOf(dataDirectory: string): Promise<readonly string[]> {
  const data = await resolved(dataDirectory);
  const tops = [data, ...(await outerFoldersOf(data)).values()];
  return [...new Set([...tops, ...(await Promise.all(tops.map(mountsIn))).flat()])];
}

/** Makes all files of this data durable. Ask `canSyncAtOnce` first. */
export async function syncAtOnce(data: string, signal: AbortSignal): Promise<void> {
  await execOk('sync', ['--file-system', '--', ...(await disksOf(data))], {
    signal,
    timeout: WHILE_ADVANCING,
    what: `writing ${data} to its disks`,
  });
}

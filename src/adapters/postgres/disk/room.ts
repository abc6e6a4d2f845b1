import { stat, statfs } from 'node:fs/promises';
import { dirname } from 'node:path';
import { NoRoom } from '../../../domain/server.js';
import type { Milliseconds } from '../../../domain/time.js';
import { withLinkedSignal } from '../../../util/time/deadline.js';
import { ifExists } from '../../../util/files/if-exists.js';
import { lacksInodes } from '../../../util/files/inodes.js';
import { roundedSize } from '../../../domain/sizes.js';
import { periodically } from '../../../util/tasks/periodically.js';

/** The bytes that a job adds to a folder. The folder need not exist yet. */
export type Need = readonly [folder: string, bytes: number];

/** What a job leaves free on each file system: this share of it, but at most these bytes. */
export interface Reserve {
  readonly share: number;
  readonly most: number;
}

/** For a job that may take hours, while a member runs on the same disks. */
export const FOR_RUNNING_MEMBER: Reserve = { share: 0.1, most: 10 * 1_024 ** 3 };
/** Even without a running member, etcd and the logs may share the disk. */
export const FOR_HOST: Reserve = { share: 0.02, most: 256 * 1_024 ** 2 };

const INTERVAL: Milliseconds = 100;

export interface DiskRoom {
  /** The nearest folder that exists. */
  readonly folder: string;
  readonly device: number;
  readonly free: number;
  readonly size: number;
  readonly lacksInodes: boolean;
}

export async function diskOf(folder: string): Promise<DiskRoom> {
  const found = await ifExists(Promise.all([stat(folder), statfs(folder)]));
  if (found === undefined) return diskOf(dirname(folder));
  const [{ dev }, disk] = found;
  const { bavail, blocks, bsize } = disk;
  return { folder, device: dev, free: bavail * bsize, size: blocks * bsize, lacksInodes: lacksInodes(disk) };
}

/** Keeps one job from filling any file system. */
export class Room {
  readonly #job: string;
  readonly #member: string;
  readonly #reserve: Reserve;
  readonly #watched = new Set<string>();

  /** @param job such as `the restore` */
  constructor(job: string, member: string, reserve: Reserve) {
    [this.#job, this.#member, this.#reserve] = [job, member, reserve];
  }

  /** @returns why the needs do not fit, or undefined */
  async lack(needs: readonly Need[]): Promise<string | undefined> {
    const disks = await Promise.all(
      needs.map(async ([folder, bytes]) => ({ ...(await diskOf(folder)), bytes })),
    );
    for (const { folder, device, free, size, ...disk } of disks) {
      if (disk.lacksInodes)
        return `the disk of ${folder} on ${this.#member} has run out of inodes, but ${this.#job} needs them. Delete small files there`;
      const bytes = disks.reduce((sum, one) => sum + (one.device === device ? one.bytes : 0), 0);
      const reserve = Math.min(size * this.#reserve.share, this.#reserve.most);
      if (free >= bytes + reserve) continue;
      const needed = `${bytes === 0 ? '' : `needs ${roundedSize(bytes)} there, and `}must leave ${roundedSize(reserve)} free`;
      return `the disk of ${folder} on ${this.#member} has only ${roundedSize(free)} free, but ${this.#job} ${needed}. Free disk space there`;
    }
    return undefined;
  }

  /**
   * From now on, `watching` includes these folders.
   * @throws PgcmError `refused` unless the needs fit
   */
  async require(needs: readonly Need[]): Promise<void> {
    const lack = await this.lack(needs);
    if (lack !== undefined) throw new NoRoom(lack);
    for (const [folder] of needs) this.#watched.add(folder);
  }

  /** Aborts `work` with a refusal as soon as a file system is down to its reserve, whoever has filled it. */
  async watching<T>(signal: AbortSignal, work: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const [full, ended] = [new AbortController(), new AbortController()];
    const check = (): Promise<void> => this.require([...this.#watched].map((folder) => [folder, 0]));
    periodically({ interval: INTERVAL }, ended.signal, check).catch((error: unknown) => full.abort(error));
    try {
      return await withLinkedSignal(signal, full.signal, work);
    } finally {
      ended.abort();
    }
  }
}

import { mkdirSync, truncateSync, writeFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { PlaygroundError } from '../errors.js';
import { runChecked } from '../exec.js';

const timeoutMs = 20_000;
const pollMs = 5;
const mebibyte = 1_024 ** 2;

/**
 * Runs ext4's EXT4_IOC_SHUTDOWN with EXT4_GOING_FLAGS_NOLOGFLUSH. After that, the file system writes nothing more to
 * its device, neither from the page cache nor from the journal. This is a Perl program, because Node.js cannot call
 * ioctl(2).
 */
const cutPower =
  'open(my $folder, "<", $ARGV[0]) or die "$!"; my $flags = pack("L", 2); ioctl($folder, 0x8004587D, $flags) or die "$!"';

export interface LosingDiskPlan {
  /** The sparse file behind the loop device. */
  readonly image: string;
  readonly mebibytes: number;
  /** Where the file system is mounted. */
  readonly mountPoint: string;
  /**
   * The simulated host keeps these folders on this disk. Each folder is copied to the disk, and the copy is
   * bind-mounted over the original.
   */
  readonly folders: readonly string[];
}

/**
 * A disk that loses all unsynced data when the power fails. The disk is an ext4 file system on a loop device. Synced
 * data is in the image file. Unsynced data is only in the page cache, and drop() discards it. The next mount replays
 * the journal, as after a real power loss. The kernel removes the loop device after the last unmount, for example when
 * the playground is removed.
 */
export class LosingDisk {
  private mounted = false;

  constructor(private readonly plan: LosingDiskPlan) {}

  async make(): Promise<void> {
    const { image, mebibytes, mountPoint, folders } = this.plan;
    for (const folder of [dirname(image), mountPoint, ...folders]) mkdirSync(folder, { recursive: true });
    writeFileSync(image, '');
    truncateSync(image, mebibytes * mebibyte);
    const features = ['-J', 'size=16', '-E', 'lazy_itable_init=1,nodiscard'];
    await runTool('mkfs.ext4', '-q', '-m', '0', ...features, image);
    await runTool('mount', '-o', 'loop,noatime', image, mountPoint);
    for (const folder of folders) await runTool('cp', '-a', folder, this.#onDisk(folder));
    await runTool('sync', '-f', mountPoint);
    await this.#bind();
    this.mounted = true;
  }

  /**
   * Mounts the disk again after drop(). Does nothing if the disk is still mounted, for example because the host shut
   * itself down and did not lose power.
   */
  async mount(): Promise<void> {
    if (this.mounted) return;
    const { image, mountPoint } = this.plan;
    await this.#untilReleased();
    await runTool('mount', '-o', 'loop,noatime', image, mountPoint);
    await this.#bind();
    this.mounted = true;
  }

  /** Discards everything that was not synced, as in a power loss. The caller must kill the host's processes first. */
  async drop(): Promise<void> {
    if (!this.mounted) return;
    const { mountPoint, folders } = this.plan;
    await runTool('perl', '-e', cutPower, mountPoint);
    for (const target of [...folders, mountPoint]) await runTool('umount', target);
    this.mounted = false;
  }

  async #bind(): Promise<void> {
    for (const folder of this.plan.folders) await runTool('mount', '--bind', this.#onDisk(folder), folder);
  }

  /**
   * Waits until the loop device is released. The host's mount namespace keeps the device busy. The kernel removes that
   * namespace a moment after the host's last process exits.
   */
  async #untilReleased(): Promise<void> {
    const deadline = performance.now() + timeoutMs;
    while ((await runTool('losetup', '-j', this.plan.image)).trim() !== '') {
      if (performance.now() > deadline) {
        throw new PlaygroundError(
          `${this.plan.image} is still in use ${timeoutMs / 1_000} s after the power loss`,
        );
      }
      await delay(pollMs);
    }
  }

  #onDisk(folder: string): string {
    return join(this.plan.mountPoint, basename(folder));
  }
}

function runTool(file: string, ...args: string[]): Promise<string> {
  return runChecked(file, args, { timeoutMs });
}

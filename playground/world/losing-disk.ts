import { closeSync, openSync } from 'node:fs';
import { messageOf, PlaygroundError } from '../errors.js';
import type { DiskHealth, DiskName } from '../hardware.js';

export interface LosingDiskPlan {
  readonly name: DiskName;
  readonly mebibytes: number;
  /** The folders that the host keeps on this disk, relative to its root folder. */
  readonly folders: readonly string[];
}

/** @throws PlaygroundError if this machine cannot have losing disks */
export function requireDiskDevices(): void {
  try {
    for (const device of ['/dev/fuse', '/dev/loop-control']) closeSync(openSync(device, 'r+'));
  } catch (error) {
    throw new PlaygroundError(
      `disks that can be slow or lose data need FUSE and loop devices: ${messageOf(error)}. Try: modprobe -a fuse loop`,
    );
  }
}

/**
 * The disks of one host. They can be slow, hang and fail, and lose all unsynced data when the power fails. The next
 * mount replays the journal, as after a real power loss. Their servers and loop devices end with the playground.
 */
export class LosingDisks {
  /** @param run runs a command of sh/disks.sh for this host */
  constructor(private readonly run: (...command: readonly string[]) => Promise<unknown>) {}

  /** The host must be off. */
  async make(plans: readonly LosingDiskPlan[]): Promise<void> {
    for (const { name, mebibytes, folders } of plans)
      await this.run('make', process.execPath, name, String(mebibytes), ...folders);
  }

  /** Does nothing if the disks are still mounted, because the host has shut itself down. */
  async mount(): Promise<void> {
    await this.run('mount');
  }

  /** Discards everything that was not synced. This also frees the processes that wait for a hanging disk. */
  async drop(): Promise<void> {
    await this.run('drop');
  }

  async set(health: DiskHealth, only: DiskName | undefined): Promise<void> {
    await this.run('set', stateOf(health), only ?? '');
  }
}

function stateOf(health: DiskHealth): string {
  if (health.kind === 'slow') return `slow ${health.flushMs}`;
  return health.kind === 'hang' ? `hang ${Math.ceil(Date.now() + health.forMs)}` : health.kind;
}

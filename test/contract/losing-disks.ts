import { join } from 'node:path';
import { execPath } from 'node:process';
import { fileURLToPath } from 'node:url';
import { LosingDisks } from '../../playground/world/losing-disk.js';
import type { ServerOptions } from '../../src/adapters/postgres/options.js';
import type { RootShell } from './root-shell.js';

const SCRIPT = fileURLToPath(new URL('../../../playground/sh/disks.sh', import.meta.url));

/** Each contract test has a /dev of its own, which lacks the devices of these disks. */
const DEVICES = `[ -e /dev/fuse ] || mknod -m 600 /dev/fuse c 10 229
  [ -e /dev/loop-control ] || mknod -m 600 /dev/loop-control c 10 237
  for n in $(seq 0 63); do [ -e /dev/loop$n ] || mknod -m 600 /dev/loop$n b 7 $n; done`;

/** The playground's disks that lose unsynced writes, for a member on loopback: one for its data, and one for its state. */
export class MemberDisks {
  readonly places: Pick<ServerOptions, 'dataDirectory' | 'stateDirectory'>;
  readonly #root: RootShell;
  readonly #world: string;
  readonly #disks: LosingDisks;

  /** @param world a new folder */
  constructor(root: RootShell, world: string) {
    [this.#root, this.#world] = [root, world];
    this.#disks = new LosingDisks((...command) => root.run('sh "$@"', SCRIPT, world, world, ...command));
    this.places = {
      dataDirectory: join(world, 'root', 'postgresql', 'data'),
      stateDirectory: join(world, 'root', 'pgcm', 'state'),
    };
  }

  async make(): Promise<void> {
    await this.#root.run(DEVICES);
    // The script needs a mount point.
    const script =
      'mkdir "$1"; mount -t tmpfs disks "$1"; install -d -o postgres "$1/root/postgresql" "$1/root/pgcm"';
    await this.#root.run(script, this.#world);
    await this.#root.run(
      'sh "$1" "$2" "$2" make "$3" data 1500 postgresql; sh "$1" "$2" "$2" make "$3" state 200 pgcm',
      SCRIPT,
      this.#world,
      execPath,
    );
    await this.#disks.mount();
  }

  /** Replaces all files with a durable copy of this data and this state. */
  async fill({ dataDirectory, stateDirectory }: ServerOptions): Promise<void> {
    const script =
      'for to in "$2" "$4"; do find "${to%/*}" -mindepth 1 -delete; done; cp -a "$1" "$2"; cp -a "$3" "$4"; sync -f "$2" "$4"';
    await this.#root.run(
      script,
      dataDirectory,
      this.places.dataDirectory,
      stateDirectory,
      this.places.stateDirectory,
    );
  }

  /** @param end ends the processes that use the disks, once these no longer store anything */
  async cutPower(end: () => Promise<void>): Promise<void> {
    await this.#disks.set({ kind: 'fail' }, undefined);
    await end();
    await this.#disks.drop();
    await this.#disks.mount();
  }

  async remove(): Promise<void> {
    await this.#disks.drop();
    await this.#root.run('umount --lazy "$1"', this.#world);
  }
}

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { shellWord } from '../../src/util/text/shell-word.js';

/** Mounts disks for a test that runs as the user postgres. Create it before `becomeServerUser`. */
export class RootShell {
  readonly #shell = spawn('sh', { stdio: ['pipe', 'pipe', 'inherit'] });
  readonly #statuses = createInterface({ input: this.#shell.stdout })[Symbol.asyncIterator]();
  readonly #mounted: string[] = [];

  async run(script: string, ...args: string[]): Promise<void> {
    this.#shell.stdin.write(
      `sh -ec ${[script, 'sh', ...args].map(shellWord).join(' ')} </dev/null >&2; echo $?\n`,
    );
    assert.equal((await this.#statuses.next()).value, '0', script);
  }

  /** Moves a folder to a new file system, which has a lost+found of root. */
  async mount(folder: string, size = '2G'): Promise<void> {
    const script = `mkdir -p "$1"; mv "$1" "$1.before"; mkdir "$1"; mount -t tmpfs -o "size=$2" disk "$1"
      cp -a "$1.before/." "$1"; rm -r "$1.before"; chown postgres: "$1"; chmod 700 "$1"; mkdir -m 700 "$1/lost+found"`;
    await this.run(script, folder, size);
    this.#mounted.push(folder);
  }

  /** Fails if a disk is no longer where it was mounted. */
  async unmountAll(): Promise<void> {
    for (const folder of this.#mounted.splice(0).reverse())
      await this.run('umount --lazy "$1"; chown postgres "$1"', folder);
  }

  end(): void {
    this.#shell.stdin.end();
  }
}

// Shows what a power cut would leave of a folder: only what was synced is certain to be there.
import childProcess from 'node:child_process';
import * as fs from 'node:fs';
import { open, type FileHandle } from 'node:fs/promises';
import { syncBuiltinESMExports } from 'node:module';
import { basename, join } from 'node:path';
import { mock } from 'node:test';
import { isWithin } from '../../src/util/files/folders.js';

/** A link is known by its target, and anything else by its inode, which a rename keeps. */
type Id = `${'folder' | 'file' | 'link'} ${string}`;

interface Inode {
  /** Greater for a later state. */
  readonly scan: number;
  readonly path: string;
  readonly content: string;
  readonly entries: Map<string, Id>;
}

/** Parents come before their children. */
type Image = readonly (readonly [path: string, kind: string, content: string])[];

/** Unless they get --no-sync, these sync all that they have written. */
const SYNCING_PROGRAMS = ['pg_basebackup', 'pg_rewind', 'initdb'];

/**
 * Runs `work`, and then calls `check` once for each state in which a power cut could have left `root`. The cuts come before
 * each sync, after each program, and at the end. Each disk keeps either all its writes, or only the synced ones.
 * @param disks the folders in `root` that count as file systems of their own. The first one has no data of PostgreSQL
 * @param check finds that state in `root`. `hasEnded` says that `work` had returned before the cut
 */
export async function afterEachPowerCut(
  root: string,
  disks: readonly string[],
  work: () => Promise<unknown>,
  check: (hasEnded: boolean) => unknown,
): Promise<void> {
  const cache = new WriteCache(root, disks);
  const sample = await open(root);
  await sample.close();
  let isWorking = true;
  const syncs = (['sync', 'datasync'] as const).map((name) =>
    mock.method(Object.getPrototypeOf(sample) as FileHandle, name, function (this: FileHandle) {
      if (isWorking) cache.syncFile(this.fd);
      return Promise.resolve();
    }),
  );
  const { spawn } = childProcess;
  const spawns = mock.method(childProcess, 'spawn', (file: string, args: string[], options: object) =>
    spawn(file, args, options).once('exit', (status) => {
      if (isWorking) cache.noteExit([file, ...args], status === 0);
    }),
  );
  syncBuiltinESMExports();
  try {
    await work();
    isWorking = false;
    cache.cut(true);
    for (const [text, hasEnded] of cache.images) {
      const image = JSON.parse(text) as Image;
      restore(root, image);
      try {
        await check(hasEnded);
      } catch (cause) {
        const files = image
          .filter(([, kind]) => kind === 'file')
          .map(
            ([path, , content]) => `${path.slice(root.length + 1)} ${JSON.stringify(content.slice(0, 20))}`,
          );
        throw new Error(`${String(cause)}\nThe power cut had left:\n${files.join('\n')}`, { cause });
      }
    }
  } finally {
    for (const method of [...syncs, spawns]) method.mock.restore();
    syncBuiltinESMExports();
    cache.close();
  }
}

class WriteCache {
  /** As JSON, so that each counts once. The value says whether the work had ended. */
  readonly images = new Map<string, boolean>();
  /** An open file keeps its inode number from being used again. */
  readonly #held = new Map<Id, number>();
  readonly #synced: Map<Id, Inode>;
  readonly #root: string;
  readonly #disks: readonly string[];
  #scans = 0;

  constructor(root: string, disks: readonly string[]) {
    this.#root = root;
    this.#disks = [...disks, root];
    this.#synced = this.#scan();
  }

  syncFile(fd: number): void {
    const wanted = idOf(fs.fstatSync(fd));
    this.#sync((id) => id === wanted);
  }

  noteExit(words: readonly string[], hasSucceeded: boolean): void {
    const runs = (programs: readonly string[]): boolean =>
      hasSucceeded && words.some((word) => programs.includes(basename(word)));
    let disks: readonly (string | undefined)[] = [];
    if (runs(['sync']) && words.includes('--file-system')) disks = words.map((word) => this.#diskOf(word));
    else if (runs(SYNCING_PROGRAMS) && !words.includes('--no-sync')) disks = this.#disks.slice(1);
    this.#sync((_, { path }) => disks.includes(this.#diskOf(path)));
  }

  cut(hasEnded = false): ReadonlyMap<Id, Inode> {
    const written = this.#scan();
    for (let choice = 0; choice < 2 ** this.#disks.length; choice += 1) {
      const whole = this.#disks.filter((_, index) => (choice >> index) % 2 === 1);
      const walk = (path: string, id: Id): Image => {
        const [kind = ''] = id.split(' ');
        const inode = (whole.includes(this.#diskOf(path) ?? '') ? written : this.#synced).get(id);
        return [
          [path, kind, kind === 'link' ? id.slice('link '.length) : (inode?.content ?? '')],
          ...[...(inode?.entries ?? [])].flatMap(([name, child]) => walk(join(path, name), child)),
        ];
      };
      this.images.set(JSON.stringify(walk(this.#root, idOf(fs.statSync(this.#root)))), hasEnded);
    }
    return written;
  }

  close(): void {
    for (const fd of this.#held.values()) fs.closeSync(fd);
  }

  #sync(isChosen: (id: Id, inode: Inode) => boolean): void {
    for (const [id, inode] of this.cut()) if (isChosen(id, inode)) this.#synced.set(id, inode);
    // A rename is atomic, so a file that has arrived in one folder is gone from the other.
    const reachable = new Set([idOf(fs.statSync(this.#root))]);
    for (const id of reachable)
      for (const child of this.#synced.get(id)?.entries.values() ?? []) reachable.add(child);
    const folders = [...reachable].flatMap((id) => this.#synced.get(id) ?? []);
    const arrived = new Set<Id>();
    for (const { entries } of folders.toSorted((a, b) => b.scan - a.scan))
      for (const [name, child] of entries) {
        if (arrived.has(child)) entries.delete(name);
        else if (!child.startsWith('link')) arrived.add(child);
      }
  }

  #diskOf(path: string): string | undefined {
    return this.#disks.find((disk) => isWithin(path, disk));
  }

  #scan(): Map<Id, Inode> {
    const found = new Map<Id, Inode>();
    const scan = (this.#scans += 1);
    const visit = (path: string): Id => {
      const stats = fs.lstatSync(path);
      if (stats.isSymbolicLink()) return `link ${fs.readlinkSync(path)}`;
      const [id, entries] = [idOf(stats), new Map<string, Id>()];
      if (!this.#held.has(id)) this.#held.set(id, fs.openSync(path, 'r'));
      for (const name of stats.isDirectory() ? fs.readdirSync(path) : []) {
        try {
          entries.set(name, visit(join(path, name)));
        } catch (error) {
          // Work in the background has just deleted it.
          if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
        }
      }
      found.set(id, { scan, path, entries, content: stats.isFile() ? fs.readFileSync(path, 'latin1') : '' });
      return id;
    };
    visit(this.#root);
    return found;
  }
}

const idOf = (stats: fs.Stats): Id => `${stats.isDirectory() ? 'folder' : 'file'} ${stats.ino}`;

function restore(root: string, image: Image): void {
  fs.rmSync(root, { recursive: true });
  for (const [path, kind, content] of image) {
    if (kind === 'folder') fs.mkdirSync(path, { mode: 0o700 });
    else if (kind === 'link') fs.symlinkSync(content, path);
    else fs.writeFileSync(path, content, { encoding: 'latin1', mode: 0o700 });
  }
}

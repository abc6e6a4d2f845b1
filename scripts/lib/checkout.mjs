// Helpers for this git checkout: paths, file hashes, file ownership and locking.
import { spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { closeSync, lchownSync, openSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { Problem } from './problem.mjs';
import { say } from './say.mjs';

export const repository = fileURLToPath(new URL('../../', import.meta.url)).replace(/\/$/, '');

export function inRepository(...parts) {
  return join(repository, ...parts);
}

/** Returns the path of a compiled file. `name` is the source file without `.ts`, for example 'bench/main'. */
export function compiled(name) {
  return inRepository('dist', `${name}.js`);
}

/** The paths of all files below a folder, sorted. Empty if the folder does not exist. */
export function filesBelow(folder) {
  return listing(folder)
    .sort((a, b) => (a.name < b.name ? -1 : 1))
    .flatMap((entry) => {
      const path = join(folder, entry.name);
      return entry.isDirectory() ? filesBelow(path) : [path];
    });
}

function listing(folder) {
  try {
    return readdirSync(folder, { withFileTypes: true });
  } catch (error) {
    if (error.code === 'ENOENT') return [];
    throw error;
  }
}

/** Computes a single hash over `texts` and the names and contents of `files`. */
export function hashOf(files, ...texts) {
  const sum = createHash('sha256');
  for (const text of texts) sum.update(`${text.length}:${text}`);
  for (const file of files) {
    const content = readFileSync(file);
    sum.update(`${file.slice(repository.length)}:${content.length}:`).update(content);
  }
  return sum.digest('hex');
}

/**
 * If the program runs as root, chowns the folder `path` and its contents to the owner of the checkout. Without this,
 * the owner could not delete the files that root has created.
 */
export function giveToOwner(path) {
  const { uid, gid } = statSync(repository);
  if (process.getuid() !== 0 || uid === 0) return;
  give(path, uid, gid);
}

function give(path, uid, gid) {
  lchownSync(path, uid, gid);
  for (const entry of readdirSync(path, { withFileTypes: true })) {
    const child = join(path, entry.name);
    if (entry.isDirectory()) give(child, uid, gid);
    else lchownSync(child, uid, gid);
  }
}

/**
 * Waits until no other process is preparing this checkout (installing packages or compiling), and then runs `action`.
 * @throws Problem if another process is still preparing this checkout after 10 minutes
 *
 * flock(1) locks a file descriptor that it inherits from this process. This process keeps the descriptor open, so the
 * lock stays held after flock(1) exits. If this process dies, the kernel releases the lock.
 *
 * Node.js has no such lock of its own. So on a system without flock(1), such as macOS, `action` runs without a lock.
 */
export function withLock(onWait, action) {
  const folder = openSync(repository, 'r');
  const busy = 75;
  const isBusy = (...args) => {
    const { status, stderr, error } = spawnSync(
      'flock',
      ['--conflict-exit-code', String(busy), ...args, '3'],
      {
        stdio: ['ignore', 'ignore', 'pipe', folder],
        encoding: 'utf8',
      },
    );
    if (status !== 0 && status !== busy && error?.code !== 'ENOENT')
      say(`going on without a lock on this checkout: ${error?.message ?? stderr.split('\n')[0]}`);
    return status === busy;
  };
  try {
    if (isBusy('--nonblock')) {
      onWait();
      if (isBusy('--timeout', '600')) {
        throw new Problem(
          `another command has been preparing ${repository} for 10 minutes. Find it with: ps -ef | grep run.mjs`,
        );
      }
    }
    return action();
  } finally {
    closeSync(folder);
  }
}

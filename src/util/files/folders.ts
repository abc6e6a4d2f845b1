import { lstat, readdir, readFile, realpath, rename, rm, rmdir, unlink } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { PgcmError } from '../../domain/errors.js';
import { inFolder, inRealFolder, isGuarded } from './guarded-paths.js';
import { ifExists } from './if-exists.js';

/**
 * The only code that deletes or renames folders; the linter enforces this. It treats a symbolic link as a file, and
 * leaves other mounts alone.
 */

export const isWithin = (path: string, folder: string): boolean =>
  path === folder || path.startsWith(join(folder, '/'));

/** The mount points in this real path, including the path itself. A bind mount counts, although it has the same device. */
export async function mountsIn(folder: string): Promise<readonly string[]> {
  const lines = (await readFile('/proc/self/mountinfo', 'utf8')).split('\n');
  // The kernel writes blanks and backslashes in octal.
  const plain = (field = ''): string =>
    field.replace(/\\([0-7]{3})/g, (_, octal: string) => String.fromCharCode(Number.parseInt(octal, 8)));
  return [...new Set(lines.map((line) => plain(line.split(' ')[4])))].filter((one) => isWithin(one, folder));
}

/**
 * Deletes a folder, a file or a link, if it exists. Mount points stay, with their content and the folders above them.
 * @returns those mount points
 */
export async function removeTree(path: string): Promise<readonly string[]> {
  const real = await located(path);
  const mounts = await mountsIn(real);
  await removeExcept(real, mounts);
  return mounts;
}

/** Like `removeTree`, but one file at a time. So the other file operations of this process need not queue behind it. */
export async function removeGently(path: string): Promise<readonly string[]> {
  const real = await located(path);
  const mounts = await mountsIn(real);
  const empty = async (folder: string): Promise<void> => {
    for (const entry of (await ifExists(readdir(folder, { withFileTypes: true }))) ?? []) {
      const inner = join(folder, entry.name);
      if (!mounts.includes(inner)) await (entry.isDirectory() ? empty(inner) : removeFile(inner));
    }
  };
  if (!mounts.includes(real) && (await ifExists(lstat(real)))?.isDirectory() === true) await empty(real);
  return removeTree(real);
}

/**
 * Like `removeTree`, for a folder that may be a disk of its own. That disk is emptied too.
 * @param spared real paths that stay
 */
export async function removeOwnFolder(path: string, spared: readonly string[] = []): Promise<void> {
  const real = await located(path);
  const kept = [...(await mountsIn(real)), ...spared];
  if (!kept.includes(real) || spared.includes(real)) return removeExcept(real, kept);
  await removeExcept(real, [...kept.filter((one) => one !== real), join(real, 'lost+found')]);
}

async function removeExcept(path: string, kept: readonly string[]): Promise<void> {
  if (!kept.some((one) => isWithin(one, path))) return removeAll(path);
  if (kept.includes(path) || (await ifExists(lstat(path)))?.isDirectory() !== true) return;
  for (const name of await readdir(path)) await removeExcept(join(path, name), kept);
}

async function removeAll(path: string): Promise<void> {
  if (!isGuarded()) return rm(path, { recursive: true, force: true });
  await ifExists(inFolder(dirname(path), (parent) => removeHeld(Buffer.from(join(parent, basename(path))))));
}

/** Node's rm works by path, so the owner of a folder could swap it for a symlink while root is in it. */
async function removeHeld(path: Buffer): Promise<void> {
  if (!(await lstat(path)).isDirectory()) return unlink(path);
  await inRealFolder(path, async (folder) => {
    for (const name of await readdir(folder, 'buffer'))
      await ifExists(removeHeld(Buffer.concat([Buffer.from(`${folder}/`), name])));
  });
  await rmdir(path);
}

/**
 * Renames a folder, a file or a link.
 * @throws PgcmError `refused` if a mount would move with it, and so be elsewhere than after the next boot
 */
export async function moveTree(from: string, to: string): Promise<void> {
  const [mount] = (await lstat(from)).isDirectory() ? await mountsIn(await located(from)) : [];
  if (mount !== undefined)
    throw new PgcmError('refused', `${from} cannot be moved, because ${mount} is a mount point. Unmount it`);
  await rename(from, to);
}

/** Deletes a file or a link, if it exists. It fails for a folder. */
export async function removeFile(path: string): Promise<void> {
  await ifExists(unlink(path));
}

export async function removeIfEmpty(folder: string): Promise<void> {
  await rmdir(folder).catch(() => undefined);
}

/** Resolves the links above `path`, but not `path` itself. */
async function located(path: string): Promise<string> {
  return join(
    (await ifExists(inFolder(dirname(path), (parent) => realpath(parent)))) ?? dirname(path),
    basename(path),
  );
}

import { existsSync, readlinkSync, type Stats } from 'node:fs';
import { constants, lstat, open, readFile, readlink, stat, type FileHandle } from 'node:fs/promises';
import { hostname } from 'node:os';
import { dirname, isAbsolute, join } from 'node:path';
import { cwd, geteuid } from 'node:process';
import { PgcmError } from '../../domain/errors.js';
import type { Milliseconds } from '../../domain/time.js';
import { exec } from '../exec.js';
import { ifExists } from './if-exists.js';

/**
 * How root opens a path that another user can redirect. The path is resolved one component at a time, and each is held
 * open, so nothing can be swapped between the check and the use. Whoever owns a symlink on the way has chosen the target,
 * and must be able to open it too. The kernel decides that, in a process of that user, so groups and ACLs count.
 *
 * For any other user than root, these functions are the plain calls.
 */

const { O_DIRECTORY, O_NOFOLLOW, O_RDONLY } = constants;

/** Linux's O_PATH holds an inode without opening it, so a FIFO does not block, and a device does nothing. */
const O_PATH = 0o10000000;

/** As in Linux. */
const MOST_LINKS = 40;
const NOBODY = 65_534;
const TIMEOUT: Milliseconds = 60_000;

/** A user whose rights limit what root may open. */
export interface Chooser {
  readonly uid: number;
  /** What the user has to do with the path, such as `owns the symbolic link /x`. */
  readonly role: string;
}

export const isGuarded = (): boolean => geteuid?.() === 0 && existsSync('/proc/self/fd');

/** A path that leads to this very inode, also in a child process of root. */
export const heldPath = ({ fd }: FileHandle): string => `/proc/${readlinkSync('/proc/self')}/fd/${fd}`;

/**
 * Opens a file for reading. Root gets only a regular file.
 * @param onBehalfOf users who must be able to read the file in any case, for example because they have named it
 * @throws PgcmError `refused`, or the error of the system call
 */
export async function openGuarded(path: string, onBehalfOf: readonly Chooser[] = []): Promise<FileHandle> {
  if (!isGuarded()) return open(path, 'r');
  return holding(path, async (found) => {
    if (!found.stats.isFile())
      throw new PgcmError('refused', `${path} on ${hostname()} is not a regular file`);
    for (const chooser of [...onBehalfOf, ...found.choosers, ...hardLinkers(found)])
      await requireRight(chooser, 'read', path, found);
    return open(heldPath(found.handle), O_RDONLY);
  });
}

/** For any user. `work` gets a path that keeps leading to the file that `path` leads to now. */
export async function holdingFile<T>(path: string, work: (held: string) => Promise<T>): Promise<T> {
  const handle = await open(path, O_PATH);
  return work(heldPath(handle)).finally(() => handle.close());
}

/** The owner of a file's folder, who decides what the file says. */
export async function folderOwner(file: string): Promise<readonly Chooser[]> {
  const found = isGuarded() ? await ifExists(stat(dirname(file))) : undefined;
  return found === undefined ? [] : [{ uid: found.uid, role: `owns ${dirname(file)}` }];
}

/** Like `readFile`, through `openGuarded`. */
export async function readGuarded(path: string): Promise<Buffer> {
  if (!isGuarded()) return readFile(path);
  const file = await openGuarded(path);
  return file.readFile().finally(() => file.close());
}

/**
 * For changes in a folder. `work` gets a path that keeps leading to this folder. It must not follow links in there.
 * @throws PgcmError `refused` if a user's symlink leads to a folder in which that user cannot write
 */
export async function inFolder<T>(folder: string, work: (held: string) => Promise<T>): Promise<T> {
  if (!isGuarded()) return work(folder);
  return holding(folder, async (found) => {
    for (const chooser of found.choosers) await requireRight(chooser, 'write', folder, found);
    return work(heldPath(found.handle));
  });
}

/** Like `inFolder`, but fails with ENOTDIR if the last component is a symlink. Use it on a path from `inFolder`. */
export async function inRealFolder<T>(
  folder: string | Buffer,
  work: (held: string, handle: FileHandle) => Promise<T>,
): Promise<T> {
  const handle = await open(folder, O_RDONLY | O_DIRECTORY | O_NOFOLLOW);
  try {
    return await work(heldPath(handle), handle);
  } catch (error) {
    throw renamed(error, handle, folder.toString());
  } finally {
    await handle.close();
  }
}

interface Found {
  readonly handle: FileHandle;
  readonly real: string;
  readonly stats: Stats;
  readonly parent: Stats;
  readonly choosers: readonly Chooser[];
}

async function holding<T>(path: string, work: (found: Found) => Promise<T>): Promise<T> {
  const names = (isAbsolute(path) ? path : `${cwd()}/${path}`).split('/');
  const choosers: Chooser[] = [];
  let [handle, real, links] = [await open('/', O_PATH), '/', 0];
  try {
    let stats = await handle.stat();
    let parent = stats;
    for (let name = names.shift(); name !== undefined; name = names.shift()) {
      if (name === '' || name === '.') continue;
      const entry = `${heldPath(handle)}/${name}`;
      let next = await hold(entry);
      try {
        const found = await next.stat();
        if (!found.isSymbolicLink()) {
          [handle, next, parent, stats, real] = [next, handle, stats, found, join(real, name)];
          continue;
        }
        if ((links += 1) > MOST_LINKS)
          throw Object.assign(new Error(`ELOOP: too many symbolic links encountered, open '${path}'`), {
            code: 'ELOOP',
          });
        const role = `owns the symbolic link ${join(real, name)}`;
        // Node.js cannot read a link by its descriptor.
        const target = await readlink(entry);
        if (isWritableByOthers(stats) && !(await isStill(entry, found)))
          throw new PgcmError('refused', `${join(real, name)} has changed while pgcm opened it`);
        choosers.push({ uid: found.uid, role });
        names.unshift(...target.split('/'));
        if (!isAbsolute(target)) continue;
        const top = await open('/', O_PATH);
        await handle.close();
        [handle, real] = [top, '/'];
        stats = await handle.stat();
      } finally {
        await next.close();
      }
    }
    return await work({ handle, real, stats, parent, choosers });
  } catch (error) {
    throw renamed(error, handle, real);
  } finally {
    await handle.close();
  }
}

/** Without O_DIRECTORY, O_PATH does not trigger an automount. */
function hold(entry: string): Promise<FileHandle> {
  return open(entry, O_PATH | O_NOFOLLOW | O_DIRECTORY).catch((error: unknown) => {
    if ((error as NodeJS.ErrnoException).code !== 'ENOTDIR') throw error;
    return open(entry, O_PATH | O_NOFOLLOW);
  });
}

const isWritableByOthers = ({ uid, mode }: Stats): boolean => uid !== 0 || (mode & 0o022) !== 0;

/** A rename changes the ctime, so this also notices a link that was moved away and back. */
async function isStill(entry: string, before: Stats): Promise<boolean> {
  const { ino, ctimeMs } = await lstat(entry);
  return ino === before.ino && ctimeMs === before.ctimeMs;
}

/** A hard link has no owner of its own. Anybody who can write in its folder may have made it. */
function hardLinkers({ stats, parent, real }: Found): readonly Chooser[] {
  if (stats.nlink < 2) return [];
  const role = `could have made it as a hard link in ${dirname(real)}`;
  if (parent.uid !== 0) return parent.uid === stats.uid ? [] : [{ uid: parent.uid, role }];
  return stats.uid === 0 && isWritableByOthers(parent) ? [{ uid: NOBODY, role }] : [];
}

/** Each prints the identity of what it has opened, because the path may lead elsewhere by now. */
const TRIALS = {
  read: 'stat -c %d:%i - <"$1"',
  write: 'cd "$1" && { [ -O . ] || [ -w . ]; } && stat -c %d:%i .',
} as const;

async function requireRight(
  { uid, role }: Chooser,
  right: keyof typeof TRIALS,
  path: string,
  { handle, real }: Found,
): Promise<void> {
  if (uid === 0) return;
  const how = {
    signal: new AbortController().signal,
    timeout: TIMEOUT,
    environment: { PATH: '/usr/bin:/bin' },
  };
  const id = async (flag: string): Promise<string> =>
    (await exec('id', [flag, String(uid)], how)).stdout.trim();
  const [gid = '', ...groups] = ((await id('-G')) || String(NOBODY)).split(' ');
  const as = [`--reuid=${uid}`, `--regid=${gid}`, `--groups=${[gid, ...groups].join(',')}`];
  const { stdout } = await exec('setpriv', [...as, 'sh', '-c', TRIALS[right], 'sh', real], how);
  const { dev, ino } = await handle.stat({ bigint: true });
  if (stdout.trim() === `${dev}:${ino}`) return;
  const [user, verb] = [(await id('-nu')) || String(uid), right === 'read' ? 'read' : 'write in'];
  throw new PgcmError(
    'refused',
    `root does not ${verb} ${path} on ${hostname()}, because the user ${user} ${role}, and may not ${verb} ${real}. ` +
      'If you did not arrange this, find out who did. Otherwise, name the real path instead of a link, or choose a path that is open to this user',
  );
}

/** Puts the real path into the message of an error. */
function renamed(error: unknown, handle: FileHandle, real: string): unknown {
  // The message of a DOMException, such as that of an abort, is read-only.
  if (error instanceof Error && !(error instanceof DOMException)) {
    const held = new RegExp(`${heldPath(handle)}(/|\\b)`, 'g');
    error.message = error.message.replace(held, (_, slash: string) => join(real, slash));
  }
  return error;
}

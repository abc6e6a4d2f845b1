import { statSync, type Stats } from 'node:fs';
import { lstat, mkdir, readdir, realpath, stat, symlink, utimes } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { PgcmError } from '../../../domain/errors.js';
import type { Milliseconds } from '../../../domain/time.js';
import { execOk } from '../../../util/exec.js';
import { moveTree, removeFile, removeTree } from '../../../util/files/folders.js';
import { ifExists } from '../../../util/files/if-exists.js';
import { until } from '../../../util/time/until.js';
import { exists } from '../disk/layout.js';
import { statePath } from '../../../util/files/state-paths.js';
import { platform } from '../../../util/this-platform.js';

/**
 * Each new connection loads libraries such as plpgsql.so from disk, and those of a later minor version do not fit the
 * running program. So PostgreSQL runs from a copy of its package's files, which changes only while it is stopped.
 * PostgreSQL looks for `lib` beside `bin`, and also for `share` if its package has it there.
 */

const PROGRAM = 'bin/postgres';
/** In the copy, this link leads to the original. */
const ORIGINAL = 'package';
const SHARE = 'share';

const COPY_LIMIT: Milliseconds = 120_000;
/** A package manager replaces one file after the other. One that was interrupted never ends. */
const UNPACK_LIMIT: Milliseconds = 10_000;
const UNPACKING = platform.unpacking;
const FILES_IN_ONE_CALL = 2_000;

export interface ProgramCopy {
  /** Such as /usr/lib/postgresql/17. */
  readonly original: string;
  readonly folder: string;
}

/** Undefined unless the program is installed in the layout of a package. In others, `lib` can hold much more than PostgreSQL. */
export async function copyFor(program: string, stateDirectory: string): Promise<ProgramCopy | undefined> {
  const original = dirname(dirname(program));
  const isPackaged = original === platform.postgresRoot(/\d+$/.exec(original)?.[0] ?? '');
  if (!(await exists(join(original, 'lib/plpgsql.so')))) return undefined;
  if (!(isPackaged && platform.hasShareBesideBin) && (await exists(join(original, SHARE)))) return undefined;
  const state = (await ifExists(realpath(stateDirectory))) ?? stateDirectory;
  return { original, folder: join(statePath(state, 'programs'), basename(original)) };
}

export const programIn = ({ folder }: ProgramCopy): string => join(folder, PROGRAM);

/** The libraries that the next start will use, for those that a running server uses. */
export async function nextLibraries(folder: string): Promise<string> {
  return (await ifExists(realpath(join(dirname(folder), ORIGINAL, 'lib')))) ?? folder;
}

/** The size and the time of each file. A file that a power loss has cut short differs too, so no copy needs fsync. */
type Listing = ReadonlyMap<string, string>;

async function listing(root: string, isOriginal: boolean): Promise<Listing> {
  const names = (await ifExists(readdir(join(root, 'lib'), { recursive: true }))) ?? [];
  const found = new Map<string, string>();
  const tools = (await ifExists(readdir(join(root, 'bin')))) ?? [];
  const next = tools.filter((one) => UNPACKING.test(one)).map((one) => `bin/${one}`);
  for (const name of [PROGRAM, ...next, ...names.map((one) => `lib/${one}`)]) {
    const file = statSync(join(root, name), { throwIfNoEntry: false });
    if (file?.isFile() !== true) continue;
    const time = isOriginal && name === PROGRAM ? installedAt(file) : Math.floor(file.mtimeMs / 1_000);
    found.set(name, `${file.size} ${time}`);
  }
  return found;
}

/** The copy of the program has this time, so that a package that was installed again to repair it counts as new. */
const installedAt = ({ ctimeMs }: Stats): number => Math.floor(ctimeMs / 1_000);

interface Difference {
  readonly missing: readonly string[];
  readonly changed: readonly string[];
  readonly surplus: readonly string[];
  readonly isUnpacking: boolean;
}

async function compare({ original, folder }: ProgramCopy): Promise<Difference> {
  const [wanted, present] = [await listing(original, true), await listing(folder, false)];
  const names = [...wanted.keys()].filter((name) => !UNPACKING.test(name));
  const differs = (name: string): boolean => present.get(name) !== wanted.get(name);
  return {
    missing: names.filter((name) => !present.has(name)),
    changed: names.filter((name) => present.has(name) && (differs(name) || differs(PROGRAM))),
    surplus: [...present.keys()].filter((name) => !wanted.has(name)),
    isUnpacking: names.length < wanted.size,
  };
}

async function copyFiles(
  { original, folder }: ProgramCopy,
  names: readonly string[],
  signal: AbortSignal,
): Promise<void> {
  await mkdir(folder, { recursive: true, mode: 0o700 });
  const how = ['--parents', '--dereference', '--preserve=timestamps', '--remove-destination'];
  for (let at = 0; at < names.length; at += FILES_IN_ONE_CALL) {
    const args = [
      'cp',
      ...how,
      '--target-directory',
      folder,
      '--',
      ...names.slice(at, at + FILES_IN_ONE_CALL),
    ];
    const what = `copying ${original} to ${folder}`;
    await execOk('env', ['--chdir', original, ...args], { signal, timeout: COPY_LIMIT, what });
  }
}

/**
 * Makes the copy equal to the original. PostgreSQL must be stopped.
 * @throws if the copy cannot be made or run, for example on a full disk, or on one that is mounted with noexec
 */
export async function renewCopy(copy: ProgramCopy, signal: AbortSignal): Promise<void> {
  await removeOtherCopies(copy.folder);
  await makeCopy(copy, signal);
}

/** Like `renewCopy`, but keeps the copies of other versions, so one of those may run. */
export async function makeCopy(copy: ProgramCopy, signal: AbortSignal): Promise<void> {
  const { original, folder } = copy;
  const isEqual = async (): Promise<boolean> => {
    const { missing, changed, surplus, isUnpacking } = await compare(copy);
    if (missing.length + changed.length + surplus.length === 0) return true;
    if (isUnpacking) return false;
    for (const name of surplus) await removeFile(join(folder, name));
    const time = installedAt(await stat(join(original, PROGRAM)));
    await copyFiles(copy, [...changed, ...missing], signal);
    await utimes(programIn(copy), time, time);
    // An update may have begun meanwhile.
    const after = await compare(copy);
    return after.missing.length + after.changed.length === 0;
  };
  if (!(await until(isEqual, { what: `copying ${original}`, every: 100, limit: UNPACK_LIMIT }, signal)))
    throw new PgcmError('unavailable', `${original} keeps changing, or an update of it was interrupted`);
  await removeFile(join(folder, ORIGINAL));
  await symlink(original, join(folder, ORIGINAL));
  await removeFile(join(folder, SHARE));
  if (await exists(join(original, SHARE))) await symlink(join(ORIGINAL, SHARE), join(folder, SHARE));
  await linkTools(copy);
  await execOk(programIn(copy), ['--version'], { signal, timeout: COPY_LIMIT });
}

/** Extensions look for tools such as pg_dump beside the running program. Any minor version of them will do. */
async function linkTools({ original, folder }: ProgramCopy): Promise<void> {
  const present = await readdir(join(folder, 'bin'));
  for (const name of await readdir(join(original, 'bin'))) {
    if (name !== basename(PROGRAM) && !present.includes(name) && !UNPACKING.test(name))
      await symlink(join(original, 'bin', name), join(folder, 'bin', name));
  }
}

/** The parent may be a link or a mount that an administrator has made, with files of their own. */
async function removeOtherCopies(folder: string): Promise<void> {
  for (const name of (await ifExists(readdir(dirname(folder)))) ?? []) {
    const other = join(dirname(folder), name);
    const mark = await lstat(join(other, ORIGINAL)).catch(() => undefined);
    if (other !== folder && mark?.isSymbolicLink() === true) await removeTree(other);
  }
}

/** Whether the package has replaced a file of the copy. */
export async function isOutdated(copy: ProgramCopy): Promise<boolean> {
  return (await compare(copy)).changed.length > 0;
}

/**
 * Adds the files of newly installed extensions to the copy of a running server.
 * @returns the same as `isOutdated`
 */
export async function completeCopy(copy: ProgramCopy, signal: AbortSignal): Promise<boolean> {
  const { missing, changed } = await compare(copy);
  if (missing.length > 0) {
    // A connection must not load half a library.
    const incoming = { ...copy, folder: join(copy.folder, 'incoming') };
    await copyFiles(incoming, missing, signal);
    for (const name of missing) {
      await mkdir(dirname(join(copy.folder, name)), { recursive: true });
      await moveTree(join(incoming.folder, name), join(copy.folder, name));
    }
    await removeTree(incoming.folder);
  }
  await linkTools(copy);
  return changed.length > 0;
}

import { access, constants, readdir, readFile, rename, rm, stat } from 'node:fs/promises';
import { dirname } from 'node:path';
import { PgcmError } from '../../domain/errors.js';
import type { Milliseconds } from '../../domain/time.js';
import { makeFolder, syncFolder } from './files.js';
import { outerFoldersBeside, resolved } from './kept-data.js';
import type { ServerOptions } from './options.js';
import { deleteData } from './outer-folders.js';
import { findPostmaster, killProcesses } from './processes.js';
import { markFinished, markUnfinished, unfinishedWork, type UnfinishedWork } from './state-files.js';

/** How long to wait for killed processes to exit. */
const KILL_LIMIT: Milliseconds = 10_000;

/** A new file system can contain this folder. The folder does not count as data. */
export const LOST_AND_FOUND = 'lost+found';

/** The new data is built beside the data directory, in a folder with this suffix. */
const NEW_SUFFIX = '.pgcm-new';
/** The old data directory is renamed with this suffix before it is deleted. */
const OLD_SUFFIX = '.pgcm-old';

/**
 * A callback that builds a PostgreSQL data directory in an empty folder. The callback must flush everything to disk
 * before it returns. It can call `makeRoom` to free disk space. `makeRoom` deletes the old data, but only if that data
 * is marked as unusable (see `UnfinishedWork`).
 */
export type Fill = (folder: string, makeRoom: () => Promise<void>) => Promise<void>;

/**
 * Lets `fill` create new data beside the data directory, and then replaces the data directory. Old data that is still
 * usable stays until the new data is complete.
 *
 * If the data directory is a mount point, or pgcm cannot write to its parent folder, `fill` creates the new data in the
 * data directory itself. In that case, the data directory must be empty, or its data must be marked as unusable.
 * @throws PgcmError `refused` if an administrator has to change something first
 */
export async function replaceData(
  options: ServerOptions,
  what: UnfinishedWork,
  fill: Fill,
  signal: AbortSignal,
): Promise<void> {
  await endOrphans(options, signal);
  // On Debian, /var/lib/postgresql/VERSION does not exist until a database cluster is created. So try to create the
  // parent folder. A failure is ignored here, because `fillInPlace` reports it later, with advice.
  await makeFolder(dirname(options.dataDirectory)).catch(() => undefined);
  const data = await resolved(options.dataDirectory);
  if (!(await canBuildBeside(data))) return fillInPlace(options, what, data, fill);
  const [next, old] = [`${data}${NEW_SUFFIX}`, `${data}${OLD_SUFFIX}`];
  await removeLeftData(options);
  await makeFolder(next);
  const isUseless = (await unfinishedWork(options)) !== undefined;
  try {
    await fill(next, async () => (isUseless ? deleteData(data) : undefined));
  } catch (error) {
    await removeLeftData(options);
    throw error;
  }
  // Between the next two renames, there is no data directory. So write a marker file first. If pgcm crashes between the
  // renames, the marker explains why the directory is missing: a replacement was interrupted.
  await markUnfinished(options, what);
  if (await exists(data)) await rename(data, old);
  await rename(next, data);
  await syncFolder(dirname(data));
  await markFinished(options);
  await removeLeftData(options);
}

/** Removes the folders that `replaceData` has left beside the data directory. They can be as large as the data. */
export async function removeLeftData({ dataDirectory }: Pick<ServerOptions, 'dataDirectory'>): Promise<void> {
  const data = await resolved(dataDirectory);
  const current = await outerFoldersBeside({ dataDirectory });
  for (const left of [`${data}${NEW_SUFFIX}`, `${data}${OLD_SUFFIX}`]) {
    await deleteData(left, current);
    await rm(left, { recursive: true, force: true });
  }
}

async function fillInPlace(
  options: ServerOptions,
  what: UnfinishedWork,
  data: string,
  fill: Fill,
): Promise<void> {
  const isUseless = (await unfinishedWork(options)) !== undefined;
  const entries = await readdir(data).catch(() => undefined);
  if (entries === undefined) {
    throw new PgcmError(
      'refused',
      `${data} does not exist, and pgcm has no permission to create it: create an empty folder at that path, owned by the user that pgcm runs as`,
    );
  }
  if (entries.includes(LOST_AND_FOUND)) {
    throw new PgcmError(
      'refused',
      `${data} is the top folder of a file system, and PostgreSQL needs a folder of its own: create a subfolder, and set postgres-data-dir to that subfolder`,
    );
  }
  if (entries.length > 0 && !isUseless) {
    throw new PgcmError(
      'refused',
      `the data in ${data} has to be replaced, but pgcm cannot build the new data next to that folder. Either the folder is a mount point, or ` +
        `${dirname(data)} is not writable. If you do not need the old data, delete the content of ${data}`,
    );
  }
  await markUnfinished(options, what);
  await deleteData(data);
  await fill(data, () => Promise.resolve());
  await syncFolder(data);
  await markFinished(options);
}

/**
 * Makes sure that no other process changes the data. If pgcm was killed, a pg_rewind or pg_basebackup that it had
 * started may still be running. This function kills such processes.
 * @throws PgcmError `conflict` if PostgreSQL is running
 */
export async function endOrphans(
  { dataDirectory }: Pick<ServerOptions, 'dataDirectory'>,
  signal: AbortSignal,
): Promise<void> {
  const postmaster = await findPostmaster(dataDirectory);
  if (postmaster !== undefined) {
    throw new PgcmError(
      'conflict',
      `PostgreSQL still runs in ${dataDirectory} (process ${postmaster.pid}): stop it first`,
    );
  }
  await killProcesses(dataDirectory, KILL_LIMIT, signal);
}

/** Whether the data directory can be renamed. A mount point cannot be renamed. */
export async function canBuildBeside(data: string): Promise<boolean> {
  const isWritable = await access(dirname(data), constants.W_OK).then(() => true, () => false); // oxfmt-ignore
  // In each line of mountinfo, the fifth field is the mount point. The kernel escapes a space as \040.
  const mounts = (await readFile('/proc/self/mountinfo', 'utf8'))
    .split('\n')
    .map((line) => line.split(' ')[4]);
  return isWritable && !mounts.includes(data.replace(/ /g, '\\040'));
}

async function exists(path: string): Promise<boolean> {
  return stat(path).then(() => true, () => false); // oxfmt-ignore
}

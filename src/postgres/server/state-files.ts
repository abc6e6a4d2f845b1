import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { LostData } from '../../domain/server.js';
import { ifExists } from '../../util/if-exists.js';
import { makeFolder, removeDurably, replaceDurably } from './files.js';
import type { ServerOptions } from './options.js';
import type { DataProcess } from './processes.js';

type Place = Pick<ServerOptions, 'stateDirectory'>;

/**
 * Why PostgreSQL must not run on the data. `create`, `rewind`, `copy`: this operation was interrupted, and has left
 * useless data. `refused rewind`: pg_rewind cannot repair the data. The data is unchanged, so an administrator can
 * still look for lost changes there.
 */
export type UnfinishedWork = 'create' | 'rewind' | 'copy' | 'refused rewind';

/**
 * Marks the data as useless until `markFinished` is called. Call this function before an operation changes the data
 * directory.
 */
export async function markUnfinished(options: Place, what: UnfinishedWork): Promise<void> {
  await write(options, 'unfinished', what);
}

/** Call this when the data is complete and on disk. */
export async function markFinished({ stateDirectory }: Place): Promise<void> {
  await removeDurably(join(stateDirectory, 'unfinished'));
}

/** Returns the operation that has left the data unusable, or undefined if there is none. */
export async function unfinishedWork(options: Place): Promise<UnfinishedWork | undefined> {
  return (await read(options, 'unfinished')) as UnfinishedWork | undefined;
}

/** Remembers that this data comes from `create()`, and that PostgreSQL has never run on it. */
export async function rememberNew(options: Place, systemIdentifier: string): Promise<void> {
  await write(options, 'new', systemIdentifier);
}

export async function forgetNew(options: Place): Promise<void> {
  if ((await read(options, 'new')) !== undefined) await removeDurably(join(options.stateDirectory, 'new'));
}

export async function isNew(options: Place, systemIdentifier: string): Promise<boolean> {
  return (await read(options, 'new')) === systemIdentifier;
}

/** Remembers a postmaster that pgcm has started. */
export async function rememberPostmaster(options: Place, postmaster: DataProcess): Promise<void> {
  await write(options, 'postmaster', await identityOf(postmaster));
}

/** Whether pgcm has started this postmaster. */
export async function isRemembered(options: Place, postmaster: DataProcess): Promise<boolean> {
  return (await read(options, 'postmaster')) === (await identityOf(postmaster));
}

/**
 * Remembers, outside of the data directory, that this member has data. If the data disk is later not mounted, pgcm then
 * does not mistake this member for a new, empty one.
 */
export async function rememberData(options: Place, systemIdentifier: string): Promise<void> {
  await write(options, 'data', systemIdentifier);
}

/**
 * For an empty data directory: returns the system identifier of the data that was there before, and advice for the
 * administrator. Returns undefined if this member never had data.
 */
export async function lostData({
  stateDirectory,
  dataDirectory,
}: Pick<ServerOptions, 'stateDirectory' | 'dataDirectory'>): Promise<LostData | undefined> {
  const systemIdentifier = await read({ stateDirectory }, 'data');
  if (systemIdentifier === undefined) return undefined;
  const advice =
    `Mount the disk of ${dataDirectory}. If the data is lost for good, delete this file, and pgcm copies the data of the primary: ` +
    `rm ${join(stateDirectory, 'data')}`;
  return { systemIdentifier, advice };
}

/**
 * After a reboot, another process can have the same PID and the same start time, because this time is counted from the
 * boot. So the identity also contains the ID of the boot.
 */
async function identityOf({ pid, started }: DataProcess): Promise<string> {
  const boot = await readFile('/proc/sys/kernel/random/boot_id', 'utf8');
  return `${pid} ${started} ${boot.trim()}`;
}

async function write({ stateDirectory }: Place, name: string, text: string): Promise<void> {
  await makeFolder(stateDirectory);
  await replaceDurably(join(stateDirectory, name), `${text}\n`);
}

async function read({ stateDirectory }: Place, name: string): Promise<string | undefined> {
  return (await ifExists(readFile(join(stateDirectory, name), 'utf8')))?.trim();
}

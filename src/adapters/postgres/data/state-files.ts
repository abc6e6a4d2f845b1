import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { z } from 'zod';
import type { LostData } from '../../../domain/server.js';
import { removeFile } from '../../../util/files/folders.js';
import { readGuarded } from '../../../util/files/guarded-paths.js';
import { ifExists } from '../../../util/files/if-exists.js';
import { makeFolder, removeDurably, replaceDurably } from '../files.js';
import type { ServerOptions } from '../options.js';
import type { DataProcess } from '../process/processes.js';
import { statePath, type StateEntry } from '../../../util/files/state-paths.js';
import { asText, readState, type StateReading } from '../../../util/files/state-reader.js';
import { readSeenRecord } from '../replication/seen-record.js';

type Place = Pick<ServerOptions, 'stateDirectory'>;

/**
 * Why PostgreSQL must not be started on the data directory. `create`, `rewind` and `copy` each name an operation that
 * was interrupted and left the directory unusable. `refused rewind` means that pg_rewind cannot repair the directory.
 * In that case the directory is untouched, so an administrator can still look there for transactions that the new
 * primary never received. `delta` means that the tables have moved to the side folder of a delta restore.
 * `unknown` stands for a damaged mark, which may have been any of these.
 */
export type UnfinishedWork = z.infer<typeof work> | 'unknown';

const work = z.enum(['create', 'rewind', 'copy', 'delta', 'refused rewind']);
const upgradeStage = z.enum(['preparing', 'converting']);

/** A line without its end is cut off. */
const line = (text: string): string => z.string().regex(/^[ -~]+\n$/).parse(text).trim(); // oxfmt-ignore
const identifier = (text: string): string => z.string().regex(/^\d+$/).parse(line(text));

/**
 * Marks the data as unusable until `markFinished` is called. Call this function before an operation changes the data
 * directory.
 */
export async function markUnfinished(options: Place, what: UnfinishedWork): Promise<void> {
  await write(options, 'unfinished', what);
}

/** Marks the data directory as usable again. Call this once the operation has finished and its files are on disk. */
export async function markFinished({ stateDirectory }: Place): Promise<void> {
  await removeDurably(statePath(stateDirectory, 'unfinished'));
}

/** Returns the operation that has left the data unusable, or undefined if there is none. */
export async function unfinishedWork(options: Place): Promise<UnfinishedWork | undefined> {
  const marked = await read<UnfinishedWork>(
    options,
    'unfinished',
    (text) => work.parse(text.trim()),
    'unknown',
  );
  return marked === 'create' || (await ifExists(readGuarded(exchangeFile(options)))) === undefined
    ? marked
    : 'copy';
}

/** This file exists while the content of the data directory is being replaced. */
export const exchangeFile = ({ stateDirectory }: Place): string => statePath(stateDirectory, 'exchange.json');

/** Whether the host had this data before it joined, and no comparison has found it harmless. */
export async function isEarlierData(options: Place): Promise<boolean> {
  return (await ifExists(readGuarded(statePath(options.stateDirectory, 'earlier-data')))) !== undefined;
}

/** Remembers that pgcm has just initialized the data directory, and that PostgreSQL has never run on it. */
export async function rememberNew(options: Place, systemIdentifier: string): Promise<void> {
  await write(options, 'new', systemIdentifier);
}

export async function forgetNew(options: Place): Promise<void> {
  if ((await read(options, 'new', identifier)) !== undefined)
    await removeDurably(statePath(options.stateDirectory, 'new'));
}

export async function isNew(options: Place, systemIdentifier: string): Promise<boolean> {
  return (await read(options, 'new', identifier)) === systemIdentifier;
}

/** The id of the last order that has restarted or rebuilt this member. */
export const lastOrder = (options: Place): Promise<string | undefined> => read(options, 'order', line);

export const rememberOrder = (options: Place, id: string): Promise<void> => write(options, 'order', id);

/** How far a major upgrade has got on this member. */
export function upgradeMark(options: Place): Promise<'preparing' | 'converting' | undefined> {
  return read(options, 'upgrade', (text) => upgradeStage.parse(text.trim()), 'converting');
}

export function markUpgrade(options: Place, mark: string | undefined): Promise<void> {
  return mark === undefined
    ? removeDurably(statePath(options.stateDirectory, 'upgrade'))
    : write(options, 'upgrade', mark);
}

/** Remembers a postmaster that pgcm has started. */
export async function rememberPostmaster(options: Place, postmaster: DataProcess): Promise<void> {
  await write(options, 'postmaster', await identityOf(postmaster));
}

/** Whether pgcm has started this postmaster. */
export async function isRemembered(options: Place, postmaster: DataProcess): Promise<boolean> {
  return (await read(options, 'postmaster', line)) === (await identityOf(postmaster));
}

/**
 * Remembers, outside of the data directory, that this member has data. If the data disk ever fails to mount, the data
 * directory looks empty. Without this state file, pgcm would then mistake the member for a new one.
 */
export async function rememberData(options: Place, systemIdentifier: string): Promise<void> {
  await write(options, 'data', systemIdentifier);
}

/**
 * Call this when the data directory is empty. Returns the system identifier of the data that was there before, and
 * advice for the administrator. Returns undefined if this member never had data.
 */
export async function lostData({
  stateDirectory,
  dataDirectory,
}: Pick<ServerOptions, 'stateDirectory' | 'dataDirectory'>): Promise<LostData | undefined> {
  const known = await read({ stateDirectory }, 'data', identifier, 'of this cluster');
  if (known === undefined) return undefined;
  const systemIdentifier =
    known === 'of this cluster' ? ((await readSeenRecord(stateDirectory))?.system ?? '') : known;
  const advice =
    `Mount the disk that holds ${dataDirectory}. If the data is lost for good, run this command to make pgcm take a base backup of the primary: ` +
    `rm ${statePath(stateDirectory, 'data')}`;
  return { systemIdentifier, advice };
}

/** A file that is void after a boot, so it need not be durable. */
export function untilBoot(
  stateDirectory: string,
  name: 'proven-run' | 'shutdown',
): { read(): Promise<string | undefined>; write(text: string | undefined): Promise<void> } {
  const file = statePath(stateDirectory, name);
  return {
    async read() {
      const text = await readState(file, name, asText(/^[\da-f-]{36}\n[ -~]+$/, 'a boot and a line'));
      const boot = await bootId();
      return text?.startsWith(boot) === true ? text.slice(boot.length) : undefined;
    },
    write: async (text) =>
      text === undefined ? removeFile(file) : writeFile(file, (await bootId()) + text, { mode: 0o600 }),
  };
}

const bootId = (): Promise<string> => readFile('/proc/sys/kernel/random/boot_id', 'utf8');

/**
 * Identifies a process by its PID, its start time and the kernel's boot ID. Start times are relative to boot, so
 * without the boot ID a different process could match after a reboot.
 */
async function identityOf({ pid, started }: DataProcess): Promise<string> {
  return `${pid} ${started} ${(await bootId()).trim()}`;
}

async function write({ stateDirectory }: Place, name: StateEntry, text: string): Promise<void> {
  await makeFolder(stateDirectory);
  await replaceDurably(statePath(stateDirectory, name), `${text}\n`);
}

function read<T>({ stateDirectory }: Place, ...reading: StateReading<T>): Promise<T | undefined> {
  return readState(join(stateDirectory, reading[0]), ...reading);
}

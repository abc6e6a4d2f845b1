import { readdir, rm, stat, statfs } from 'node:fs/promises';
import { dirname } from 'node:path';
import { z } from 'zod';
import { PgcmError } from '../../domain/errors.js';
import type { CopyProgress, Upstream } from '../../domain/server.js';
import type { Milliseconds } from '../../domain/time.js';
import { withEither } from '../../util/deadline.js';
import { checkSameCluster } from './compare.js';
import { conninfoTo } from './conninfo.js';
import { readControlFile } from './control-file.js';
import { outerFoldersBeside } from './kept-data.js';
import { saveLeftWal } from './left-wal.js';
import type { ServerOptions } from './options.js';
import { restoreConfiguration, saveConfiguration } from './own-configuration.js';
import { placeFor, type OuterFolders } from './outer-folders.js';
import { askMember, readPrimaryWal } from './primary-wal.js';
import { reasonIn, runOnData } from './programs.js';
import { replaceData } from './replace-data.js';
import { makeStandby } from './settings.js';
import { unfinishedWork } from './state-files.js';

/**
 * The time limit for pg_basebackup. If the upstream host dies, the copy fails much sooner, because TCP keepalives
 * detect the dead host within seconds.
 */
const LIMIT: Milliseconds = 7 * 24 * 3_600_000;

/** Extra disk space, in bytes, for the WAL that the primary writes during the copy. */
const ROOM_FOR_WAL = 1024 ** 3;

/**
 * Replaces this member's data with a base backup of the upstream server (`from`). If the old data is still usable, it
 * is kept until the copy is complete. Stop the local PostgreSQL before calling this.
 * @throws PgcmError with the code `unavailable`, `timed-out`, `aborted`, or `refused` (a problem that an administrator
 * must fix, such as a full disk)
 */
export async function copy(
  options: ServerOptions,
  from: Upstream,
  onProgress: (progress: CopyProgress) => void,
  signal: AbortSignal,
): Promise<void> {
  await saveOldData(options, from, signal);
  const old = await outerFoldersBeside(options);
  await replaceData(
    options,
    'copy',
    async (folder, makeRoom) => {
      const places = await choosePlaces(options, from, old, signal);
      try {
        await runBackup(options, from, { folder, places, makeRoom }, onProgress, signal);
      } catch (error) {
        for (const place of places.values()) await rm(place, { recursive: true, force: true });
        throw error;
      }
      await restoreConfiguration(options, folder);
      await makeStandby(options, from, folder);
    },
    signal,
  );
}

/**
 * Checks that the old data belongs to the same cluster as the upstream server, and backs up this member's configuration
 * files. Does nothing if there is no old data, or if a failed operation has overwritten a part of it.
 */
export async function saveOldData(
  options: ServerOptions,
  from: Upstream,
  signal: AbortSignal,
): Promise<void> {
  const { systemIdentifier } = await readPrimaryWal(options, from, signal);
  const { dataDirectory, binDir, local } = options;
  const isEmpty = (await readdir(dataDirectory).catch(() => [])).length === 0;
  if (isEmpty) return;
  const unfinished = await unfinishedWork(options);
  if (unfinished === 'refused rewind') await saveConfiguration(options);
  if (unfinished !== undefined) return;
  const control = await readControlFile(dataDirectory, { binDir, timeout: local.timeout }, signal);
  checkSameCluster(options, control.systemIdentifier, systemIdentifier, from);
  await saveLeftWal(options, signal);
  await saveConfiguration(options);
}

/** Each key is a pg_basebackup argument (--tablespace-mapping or --waldir). The value is its destination folder. */
type Places = ReadonlyMap<string, string>;

async function choosePlaces(
  options: ServerOptions,
  from: Upstream,
  old: OuterFolders,
  signal: AbortSignal,
): Promise<Places> {
  const { tablespaces } = await askMember(
    options,
    from,
    z.object({ tablespaces: z.array(z.string()) }),
    signal,
    {
      tablespaces: `(SELECT coalesce(json_agg(place), '[]') FROM pg_tablespace, pg_tablespace_location(oid) AS place
                   WHERE place LIKE '/%')`,
    },
  );
  const places = new Map<string, string>();
  const escape = (path: string): string => path.replace(/=/g, '\\=');
  for (const tablespace of tablespaces) {
    const place = await placeFor(tablespace, old);
    places.set(`--tablespace-mapping=${escape(tablespace)}=${escape(place)}`, place);
  }
  if (old.wal !== undefined) {
    const place = await placeFor(old.wal, old);
    places.set(`--waldir=${place}`, place);
  }
  return places;
}

interface Target {
  readonly folder: string;
  readonly places: Places;
  readonly makeRoom: () => Promise<void>;
}

async function runBackup(
  options: ServerOptions,
  from: Upstream,
  target: Target,
  onProgress: (progress: CopyProgress) => void,
  signal: AbortSignal,
): Promise<void> {
  // Standbys use their member name as application_name. A member name never contains a space. So a connection with the
  // name "pgcm copy" cannot be mistaken for a standby.
  const source = conninfoTo(options, from, { application_name: 'pgcm copy' });
  const args = ['-D', target.folder, ...target.places.keys(), '-d', source, '--no-password'];
  const how = ['-X', 'stream', '-c', 'fast', '--progress'];
  const refusal = new AbortController();
  let isChecked = false;
  const onError = (text: string): void => {
    const progress = parseProgress(text);
    if (progress === undefined) return;
    onProgress(progress);
    if (isChecked) return;
    isChecked = true;
    checkRoom(target, progress, from).catch((error: unknown) => refusal.abort(error));
  };
  const result = await withEither(signal, refusal.signal, (on) =>
    runOnData(options, 'pg_basebackup', [...args, ...how], { signal: on, timeout: LIMIT, onError }),
  );
  if (result.status === 0) return;
  throw new PgcmError(
    'unavailable',
    `copying the data of ${from.name} (${from.address}) failed: ${reasonIn(result)}`,
  );
}

/** Reads the last progress report in this text, such as ` 2048/40960 kB (5%), 0/1 tablespace`. */
export function parseProgress(text: string): CopyProgress | undefined {
  const [, copied, total] = [...text.matchAll(/(\d+)\/(\d+) kB/g)].at(-1) ?? [];
  if (copied === undefined || total === undefined) return undefined;
  return { copied: Number(copied) * 1024, total: Number(total) * 1024 };
}

/**
 * Checks whether the disks have room for the rest of the copy. If not, this function calls `makeRoom` and checks again.
 * `makeRoom` deletes the old data, but only if that data is already unusable. The check runs during the copy, because
 * pgcm learns the total size from pg_basebackup's first progress report.
 * @throws PgcmError `refused` if there is not enough room
 */
async function checkRoom(
  { folder, places, makeRoom }: Target,
  { copied, total }: CopyProgress,
  from: Upstream,
): Promise<void> {
  const needed = total - copied + ROOM_FOR_WAL;
  const folders = [folder, ...[...places.values()].map(dirname)];
  if ((await freeBytes(folders)) >= needed) return;
  await makeRoom();
  const free = await freeBytes(folders);
  if (free >= needed) return;
  const gigabytes = (bytes: number): string => `${(bytes / 1024 ** 3).toFixed(1)} GB`;
  throw new PgcmError(
    'refused',
    `the data of ${from.name} needs ${gigabytes(needed)}, and this host has only ${gigabytes(free)} free ` +
      `in ${folders.map((one) => one.replace(/\.pgcm-new$/, '')).join(' and ')}. ` +
      'Make room there. You can delete the old data of this member if you no longer need that data',
  );
}

/** The total free space, in bytes, of the file systems that contain these folders. */
async function freeBytes(folders: readonly string[]): Promise<number> {
  const free = new Map<number, number>();
  for (const folder of folders) {
    const { bavail, bsize } = await statfs(folder);
    free.set((await stat(folder)).dev, bavail * bsize);
  }
  return [...free.values()].reduce((sum, bytes) => sum + bytes, 0);
}

import { mkdir, open } from 'node:fs/promises';
import { join } from 'node:path';
import { hasCode, PgcmError } from '../../../domain/errors.js';
import type { Upstream, WalFetch } from '../../../domain/server.js';
import type { Milliseconds } from '../../../domain/time.js';
import { moveTree, removeTree } from '../../../util/files/folders.js';
import { periodically } from '../../../util/tasks/periodically.js';
import { ArchiveStatus } from '../archive/archive-status.js';
import { ownArchiveReader } from '../archive/archive.js';
import { WAL } from '../disk/layout.js';
import { diskOf, FOR_HOST, FOR_RUNNING_MEMBER, Room } from '../disk/room.js';
import { syncFolder } from '../files.js';
import type { ServerOptions } from '../options.js';
import { advanceSlot } from '../slots/own-slot.js';
import { NeededWal } from '../wal/needed-wal.js';
import { copyWalFile, readPrimaryWal, readWalParts } from '../wal/primary-wal.js';
import { continuesOwnWal, endOfFiles, endOfStandby, whyOffHistory, type DataEnd } from './compare.js';
import { forTransfer } from './patience.js';

/**
 * Puts WAL into the pg_wal of a standby that does not stream. With a restore_command, PostgreSQL would wait for the
 * archive in a promotion, and follow any timeline that it finds there. Here, only the primary's history chooses the files.
 */

/** One call fetches this many files at most. The files from the archive are never further ahead of the replay. */
const MOST_FILES = 64;
const AT_ONCE = 8;
const INTERVAL: Milliseconds = 500;

/** Relative to the data directory. */
const STAGING = join(WAL, 'pgcm_fetched');

interface Supply {
  readonly names: readonly string[];
  readonly room: Room;
  /** @param path relative to the data directory */
  readonly get: (name: string, path: string, signal: AbortSignal) => Promise<void>;
}

/**
 * See `Server.fetchWal`.
 * @param waits true if the standby accepts no connections, and has replayed all WAL that it could get
 */
export async function fetchWal(
  options: ServerOptions,
  primary: Upstream,
  signal: AbortSignal,
  waits = false,
): Promise<WalFetch> {
  const { dataDirectory, member } = options;
  const end = await endOfStandby(options, signal).catch((error: unknown) => {
    if (hasCode(error, 'unavailable')) return endOfFiles(options, signal);
    throw error;
  });
  const wal = await readPrimaryWal(options, primary, signal);
  if ((await whyOffHistory(options, end, wal, primary, signal)) !== undefined) return 'none';
  const needed = new NeededWal(dataDirectory, end.segmentSize, wal);
  // With a file of the next timeline, the replay would skip this member's own WAL, whose changes may be on disk already.
  if (end.replay !== 'idle' && (await needed.leadsAway(end.timeline))) return 'none';

  const { size } = needed;
  const first = await needed.firstMissing(end.redo ?? end.position);
  const count = Math.min(MOST_FILES, Number((wal.flushed - first) / size));
  const names = Array.from({ length: count }, (_, i) => needed.nameAt(first + BigInt(i) * size));
  const parts = await readWalParts(
    options,
    primary,
    names.map((file) => ({ file, offset: 0, length: 1 })),
    signal,
  );
  const removed = names.slice(0, parts.lastIndexOf(undefined) + 1);

  if (removed.length === 0) {
    // PostgreSQL streams only when it has replayed all that it has. Until then, its slot could exceed the limit.
    if (end.replay === 'idle' || !(await advanceSlot(options, primary, first, signal))) return 'none';
    const room = new Room(`the WAL from ${primary.name}`, member, FOR_RUNNING_MEMBER);
    const get: Supply['get'] = (file, path, on) =>
      copyWalFile(
        forTransfer(options),
        primary,
        { file, length: end.segmentSize },
        join(dataDirectory, path),
        on,
      );
    return install(options, end, { names, room, get }, signal);
  }
  const get = await ownArchiveReader(options, signal);
  if (get === undefined) return 'none';
  const unreplayed =
    end.replay === 'idle' || (end.replay === undefined && waits)
      ? 0
      : Number((first - (end.redo ?? end.position)) / size);
  const fitting = Math.ceil((await diskOf(join(dataDirectory, WAL))).free / 4 / end.segmentSize);
  const due = removed.slice(0, Math.max(0, Math.min(MOST_FILES, fitting) - unreplayed));
  return install(
    options,
    end,
    { names: due, room: new Room('the WAL from the archive', member, FOR_HOST), get },
    signal,
  );
}

/** The primary keeps only so much of the WAL that follows new data. So this fetches it beside work that delays the replay. */
export async function fetchingWal<T>(
  options: ServerOptions,
  primary: Upstream,
  work: Promise<T>,
): Promise<T> {
  const ended = new AbortController();
  // The running member goes on fetching, and reports any error.
  const fetching = periodically({ interval: INTERVAL, onError: () => undefined }, ended.signal, () =>
    fetchWal(options, primary, ended.signal),
  );
  try {
    return await work;
  } finally {
    ended.abort();
    await fetching;
  }
}

/** PostgreSQL sees only whole and durable files, without a gap. */
async function install(
  options: ServerOptions,
  end: DataEnd,
  { names, room, get }: Supply,
  signal: AbortSignal,
): Promise<WalFetch> {
  if (names.length === 0) return 'none';
  const [staging, status] = [join(options.dataDirectory, STAGING), new ArchiveStatus(options.dataDirectory)];
  const stage = async (name: string): Promise<void> => {
    await get(name, join(STAGING, name), signal);
    const file = await open(join(staging, name), 'r+');
    try {
      if ((await file.stat()).size !== end.segmentSize)
        throw new PgcmError('unavailable', `${options.member} has got only a part of the WAL file ${name}`);
      await file.sync();
    } finally {
      await file.close();
    }
  };
  await removeTree(staging);
  await mkdir(staging, { mode: 0o700 });
  try {
    for (let at = 0; at < names.length; at += AT_ONCE) {
      const batch = names.slice(at, at + AT_ONCE);
      await room.require([[staging, batch.length * end.segmentSize]]);
      const results = await Promise.allSettled(batch.map(stage));
      for (const [i, name] of batch.entries()) {
        if (results[i]?.status === 'rejected') throw results[i].reason;
        if (!(await continuesOwnWal(options, end, join(staging, name)))) return 'foreign';
        signal.throwIfAborted();
        await moveTree(join(staging, name), join(status.wal, name));
        await syncFolder(status.wal);
        await status.mark([name], 'done');
      }
    }
    return 'fetched';
  } finally {
    await removeTree(staging);
  }
}

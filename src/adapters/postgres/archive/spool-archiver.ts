import { copyFile, open, readdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describeError, PgcmError } from '../../../domain/errors.js';
import type { ArchiveStanding } from '../../../domain/backup/archive.js';
import {
  mayUnspoolDelivered,
  mayUnspoolDuplicate,
  type ArchivedTwin,
  type UnspoolPermit,
  type WalReceipt,
} from '../../../domain/permits/unarchived-wal.js';
import type { Milliseconds } from '../../../domain/time.js';
import { moveTree, removeFile } from '../../../util/files/folders.js';
import { withConnection, WRITTEN_TIMELINE } from '../client/connection.js';
import { archiveReader, runArchiveCommand } from './archive.js';
import { ARCHIVING, Pauses } from './archive-pauses.js';
import { ArchiveStatus } from './archive-status.js';
import { isOwnArchive } from './backup-archive.js';
import { makeFolder, syncFolder } from '../files.js';
import type { ServerOptions } from '../options.js';
import { sortSpool, type SortedSpool } from './spool-histories.js';
import { configuredValue } from '../process/start-settings.js';
import { unfinishedWork } from '../data/state-files.js';
import { historyName } from '../wal/timeline-history.js';
import { SEGMENT_NAME, timelineOf, usedBytes } from '../wal/wal-segment.js';
import { WalSpool } from './wal-spool.js';

/** When pgcm stops, archive_command gets this long to finish. A killed `cp` leaves half a file in the archive. */
const STOP_GRACE: Milliseconds = 2_000;

/** Archives the files in the spool, one at a time. */
export class SpoolArchiver {
  readonly #options: ServerOptions;
  /** How often each file has failed. Files with fewer failures go first, so that no file blocks the others. */
  readonly #failures = new Map<string, number>();

  constructor(options: ServerOptions) {
    this.#options = options;
  }

  /**
   * @returns false if no file can be archived now
   * @throws PgcmError if the attempt has failed
   */
  async archiveNext(standing: ArchiveStanding | undefined, signal: AbortSignal): Promise<boolean> {
    // Only the record can tell of an adoption, after which these files may have the names of another primary's.
    if (standing === undefined || standing.isUncompared === true) return false;
    const options = this.#options;
    const spool = await WalSpool.of(options);
    if (spool === undefined) return false;
    const sorted = await sortSpool(options, spool, standing.timeline);
    const name = await this.#choose(spool, sorted, signal);
    // During a rewind, the configuration files can be those of the source.
    if (name === undefined || (await unfinishedWork(options)) !== undefined) return false;
    const isPlaceholder = sorted.placeholders.includes(name);
    let permit: UnspoolPermit | undefined;
    try {
      // pgBackRest overwrites history files, and a number may have a real one from before a restore was undone.
      if (isPlaceholder && isOwnArchive(options, await configuredValue(options, 'archive_command', signal)))
        permit = mayUnspoolDuplicate(name, { twin: await this.#twinOf(spool, name, signal), isPlaceholder });
      if (permit === undefined) {
        const receipt = await this.#archive(spool, name, standing, signal);
        if (receipt === undefined) return false;
        permit = mayUnspoolDelivered(receipt);
      }
    } catch (error) {
      if (signal.aborted) throw error;
      // A careful archive_command refuses a file that the archive already has. That happens if a crash came between the
      // command and the removal of the file.
      const twin = await this.#twinOf(spool, name, signal).catch((): ArchivedTwin => 'none');
      permit = mayUnspoolDuplicate(name, { twin, isPlaceholder });
      if (permit === undefined) {
        const problem =
          twin === 'none'
            ? `${describeError(error)}. Check the archive. If it has this file already, run: rm ${spool.path(name)}`
            : 'the archive has a different file of this name, perhaps an incomplete copy. If this member wrote the file as the primary of this cluster, move that copy out of the archive, and keep it';
        this.#failures.set(name, (this.#failures.get(name) ?? 0) + 1);
        const text = `${options.member} could not archive ${spool.path(name)}, and will try again: ${problem}`;
        await spool.setError(text);
        throw new PgcmError('unavailable', text);
      }
    }
    await spool.remove(permit);
    this.#failures.delete(name);
    if (this.#failures.size === 0) await spool.setError(undefined);
    return true;
  }

  async #twinOf(spool: WalSpool, name: string, signal: AbortSignal): Promise<ArchivedTwin> {
    const fetch = await archiveReader(this.#options, 'for-spool', signal);
    const archived = await fetch?.(name, signal);
    if (archived === undefined) return 'none';
    const path = spool.path(name);
    const own = await readFile(path);
    if (archived.equals(own)) return 'equal';
    if (!SEGMENT_NAME.test(name) || archived.length !== own.length) return 'different';
    // A standby may have been promoted before it had the padding after a switch record.
    const used = await usedBytes({ path, name, segmentSize: own.length });
    return archived.subarray(0, used).equals(own.subarray(0, used)) ? 'equal' : 'different';
  }

  async #choose(
    spool: WalSpool,
    { wanted, placeholders }: SortedSpool,
    signal: AbortSignal,
  ): Promise<string | undefined> {
    for (const name of this.#failures.keys()) if (!wanted.includes(name)) this.#failures.delete(name);
    // A placeholder must never be the newest history file in the archive, so it waits for the next number. Files move
    // from pg_wal to the spool. Looking at the two in that order misses none.
    const ready =
      placeholders.length === 0 ? [] : await new ArchiveStatus(this.#options.dataDirectory).names('ready');
    const pending = placeholders.length === 0 ? [] : [...ready, ...(await spool.names())];
    const waits = (name: string): boolean =>
      placeholders.includes(name) && pending.includes(historyName(timelineOf(name) + 1));
    // pgcm's own restores name their timeline. So WAL need not wait for the dozens of placeholders after a restore.
    const isWalFirst =
      placeholders.length > 0 &&
      wanted.length > placeholders.length &&
      isOwnArchive(this.#options, await configuredValue(this.#options, 'archive_command', signal));
    const order = (name: string): number =>
      isWalFirst && placeholders.includes(name) ? 2 : name.endsWith('.history') ? 0 : 1;
    const rank = (name: string): number => 3 * (this.#failures.get(name) ?? 0) + order(name);
    return wanted.filter((name) => !waits(name)).sort((a, b) => rank(a) - rank(b))[0];
  }

  /** @returns undefined if the file has to wait */
  async #archive(
    spool: WalSpool,
    name: string,
    standing: ArchiveStanding | undefined,
    signal: AbortSignal,
  ): Promise<WalReceipt | undefined> {
    const options = this.#options;
    const isPaused = async (): Promise<boolean> =>
      (await Pauses.read(options.dataDirectory)).has(...ARCHIVING);
    const wasPaused = await isPaused();
    const [command, library = ''] = await Promise.all(
      ARCHIVING.map((one) => configuredValue(options, one, signal)),
    );
    if (library !== '') return this.#handBack(spool, name, standing, signal);
    if (command === undefined)
      throw new PgcmError('refused', 'a configuration file of PostgreSQL has an error');
    if (command === '') {
      if (wasPaused || (await isPaused())) return undefined;
      throw new PgcmError('refused', 'archive_command is empty');
    }
    // On a full disk, the command gets its chance without the status file.
    await markAsOnlyReady(spool, name).catch((error: unknown) => {
      if (!(error instanceof Error && 'code' in error && error.code === 'ENOSPC')) throw error;
    });
    return withGrace(signal, (on) => runArchiveCommand(options, command, { folder: spool.folder, name }, on));
  }

  /** Only PostgreSQL can call an archive_library. So the file goes back to pg_wal once this member is the primary. */
  async #handBack(
    spool: WalSpool,
    name: string,
    standing: ArchiveStanding | undefined,
    signal: AbortSignal,
  ): Promise<WalReceipt | undefined> {
    const { dataDirectory, local, member } = this.#options;
    if (standing?.isPrimary !== true) {
      const remedy = `make ${member} the primary for a while, or copy the file to the archive`;
      throw new PgcmError('refused', `only a primary can use archive_library: ${remedy}`);
    }
    const status = new ArchiveStatus(dataDirectory);
    if ((await status.names('ready')).length > 0) return undefined;
    return withConnection(local, local.timeout, signal, async (connection) => {
      const [row] = await connection.query(
        `SELECT ${WRITTEN_TIMELINE} AS timeline WHERE NOT pg_is_in_recovery()`,
      );
      if (row === undefined || row['timeline'] !== standing.timeline) return undefined;
      const temporary = join(status.wal, 'pgcm_incoming');
      await copyFile(spool.path(name), temporary);
      const file = await open(temporary, 'r+');
      await file.sync().finally(() => file.close());
      await status.unmark(name);
      await moveTree(temporary, join(status.wal, name));
      await syncFolder(status.wal);
      await status.mark([name], 'ready');
      // A reload wakes the archiver.
      await connection.query('SELECT pg_reload_conf()');
      return { accepted: name };
    });
  }
}

/** Tools that archive in the background look for a status file beside the WAL file. */
async function markAsOnlyReady(spool: WalSpool, name: string): Promise<void> {
  const status = spool.path('archive_status');
  await makeFolder(status);
  for (const other of await readdir(status)) await removeFile(join(status, other));
  await writeFile(join(status, `${name}.ready`), '');
}

/** Runs `work` with a signal that follows `signal` after STOP_GRACE. */
async function withGrace<T>(signal: AbortSignal, work: (signal: AbortSignal) => Promise<T>): Promise<T> {
  signal.throwIfAborted();
  const late = new AbortController();
  let timer: NodeJS.Timeout | undefined;
  const onAbort = (): void => void (timer = setTimeout(() => late.abort(signal.reason), STOP_GRACE));
  signal.addEventListener('abort', onAbort, { once: true });
  try {
    return await work(late.signal);
  } finally {
    signal.removeEventListener('abort', onAbort);
    clearTimeout(timer);
  }
}

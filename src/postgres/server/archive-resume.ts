import { copyFile, open, rename, stat } from 'node:fs/promises';
import { join } from 'node:path';
import type { ArchiveStanding } from '../../domain/archive.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/clock.js';
import { ifExists } from '../../util/if-exists.js';
import { isStarting, withConnection, WRITTEN_TIMELINE, type Connection } from '../client/connection.js';
import { ARCHIVING, PAUSABLE, Pauses } from './archive-pauses.js';
import { ArchiveStatus } from './archive-status.js';
import { readControlFile } from './control-file.js';
import type { ServerOptions } from './options.js';
import { findPostmaster } from './processes.js';
import { writeAndReload } from './restore-command.js';
import { spoolSkipped } from './spool-histories.js';
import { readLocalHistory, walFileName } from './timeline-history.js';
import type { WalSpool } from './wal-spool.js';

/** A standby that has not streamed for this long may need WAL that only the archive still has. */
const STREAM_GRACE: Milliseconds = 3_000;

const ROLE = `
  SELECT CASE WHEN NOT pg_is_in_recovery() THEN ${WRITTEN_TIMELINE} END AS timeline,
         EXISTS (SELECT FROM pg_stat_wal_receiver WHERE status = 'streaming') AS streams`;

/** Ends the pauses of a start or a promotion (see archive-pauses.ts) once the state of the member allows it. */
export class PauseEnder {
  readonly #options: ServerOptions;
  /** Since when this postmaster has had reason to ask the archive for WAL. */
  #waiting: { readonly pid: number; readonly since: Milliseconds } | undefined;

  constructor(options: ServerOptions) {
    this.#options = options;
  }

  async check(spool: WalSpool, standing: ArchiveStanding | undefined, signal: AbortSignal): Promise<void> {
    const { dataDirectory, local } = this.#options;
    const isPaused = (await Pauses.read(dataDirectory)).has(...PAUSABLE);
    const postmaster = isPaused ? await findPostmaster(dataDirectory) : undefined;
    if (postmaster === undefined || standing?.isClaiming === true) return;
    const needsArchive = this.#needsArchive(postmaster.pid, standing);
    try {
      await withConnection(local, local.timeout, signal, (connection, on) =>
        this.#resume(connection, spool, { standing, needsArchive }, on),
      );
    } catch (error) {
      if (!isStarting(error)) throw error;
      if (!needsArchive) return;
      const pauses = await Pauses.read(dataDirectory);
      pauses.resume('restore_command');
      await writeAndReload(this.#options, pauses);
    }
  }

  /** A member that may be promoted has all the WAL that it needs for this, and an archive could only delay it. */
  #needsArchive(pid: number, standing: ArchiveStanding | undefined): boolean {
    if (standing === undefined || (standing.isEntitled && !standing.hasOtherPrimary)) {
      this.#waiting = undefined;
      return false;
    }
    if (this.#waiting?.pid !== pid) this.#waiting = { pid, since: monotonic() };
    return monotonic() - this.#waiting.since >= STREAM_GRACE;
  }

  async #resume(
    connection: Connection,
    spool: WalSpool,
    { standing, needsArchive }: { standing: ArchiveStanding | undefined; needsArchive: boolean },
    signal: AbortSignal,
  ): Promise<void> {
    const { dataDirectory } = this.#options;
    // Look at this file first: PostgreSQL removes it when the promotion begins, and then stops streaming.
    const isRequested = (await ifExists(stat(join(dataDirectory, 'promote')))) !== undefined;
    const [{ timeline, streams } = {}] = await connection.query(ROLE);
    const pauses = await Pauses.read(dataDirectory);
    if (typeof timeline === 'number') {
      if (standing?.isPrimary !== true || standing.timeline !== timeline) return;
      if (pauses.has(...ARCHIVING)) {
        await spoolSkipped(this.#options, spool, timeline);
        await this.#dismissForks(timeline, signal);
      }
      pauses.resume(...PAUSABLE);
    } else if (!isRequested) {
      if (streams === true || needsArchive) pauses.resume('restore_command');
      if ((await new ArchiveStatus(dataDirectory).names('ready')).length === 0) {
        pauses.resume('wal_keep_size', ...(streams === true ? ARCHIVING : []));
      }
    }
    await pauses.alter(connection);
  }

  /**
   * A member can have the last, unfinished segment of an earlier timeline without a status. A primary would archive it
   * one day, and clash with the old primary's file of that name. No restore needs it: the next timeline has a copy.
   */
  async #dismissForks(timeline: number, signal: AbortSignal): Promise<void> {
    const { dataDirectory, binDir, local } = this.#options;
    const { segmentSize } = await readControlFile(dataDirectory, { binDir, timeout: local.timeout }, signal);
    const forks = (await readLocalHistory(dataDirectory, timeline, local.timeout, signal)) ?? [];
    const names = new Set(
      forks.map((fork) => walFileName(fork.timeline, fork.position, BigInt(segmentSize))),
    );
    const status = new ArchiveStatus(dataDirectory);
    await status.mark(
      (await status.unmarked()).filter((name) => names.has(name)),
      'done',
    );
    for (const name of names) await ifExists(keepForStandbys(status, name));
  }
}

/**
 * With an archive, a promotion renames the last segment of the old timeline to NAME.partial. After two promotions in
 * one segment, a standby that has missed both needs that segment under its own name, or it can never stream again.
 * This is a copy and not a link, because PostgreSQL recycles both files.
 */
async function keepForStandbys(status: ArchiveStatus, name: string): Promise<void> {
  const [path, temporary] = [join(status.wal, name), join(status.wal, 'pgcm_fork')];
  if ((await ifExists(stat(path))) !== undefined) return;
  await copyFile(`${path}.partial`, temporary);
  const file = await open(temporary, 'r+');
  await file.sync().finally(() => file.close());
  await status.mark([name], 'done');
  await rename(temporary, path);
}

import { truncate } from 'node:fs/promises';
import { join } from 'node:path';
import { PgBackRest } from '../../adapters/pgbackrest/pgbackrest.js';
import { type DataControlFile, readControl } from '../../adapters/postgres/data/control-file.js';
import { forLongWork } from '../../adapters/postgres/data/patience.js';
import { exists, namesIn, outerFoldersOf, WAL } from '../../adapters/postgres/disk/layout.js';
import { dropData, placeFor, relink } from '../../adapters/postgres/disk/places.js';
import { FOR_HOST, Room } from '../../adapters/postgres/disk/room.js';
import { sideFolder } from '../../adapters/postgres/disk/side-folders.js';
import { makeFolder, replaceDurably } from '../../adapters/postgres/files.js';
import type { ServerOptions } from '../../adapters/postgres/options.js';
import { readWal } from '../../adapters/postgres/wal/wal-reader.js';
import { beginOf, SEGMENT_NAME, timelineOf } from '../../adapters/postgres/wal/wal-segment.js';
import { PgcmError } from '../../domain/errors.js';
import type { FollowerPermit } from '../../domain/permits/follower-data.js';
import { removeFile } from '../../util/files/folders.js';
import { shellWord } from '../../util/text/shell-word.js';
import { neededSettings, type NeededSettings } from '../restore/data-settings.js';
import { endFetching, fetchCommand } from '../restore/fetching.js';
import { memberGround } from '../restore/ground.js';
import { copyFiles } from '../restore/recover.js';
import { backupsOn, type RestoreRoute } from '../restore/route.js';
import { killRestored, SeparateServer } from '../restore/separate-server.js';
import { EarlierRepositories } from './earlier.js';
import { FollowerFiles, type FollowerRecord } from './files.js';
import { ReplayPause } from './pause.js';
import { SourceArchive, COPY_ANEW } from './source-archive.js';
import type { Stored } from '../../adapters/pgbackrest/contents.js';
import { requireVolume } from '../../adapters/postgres/disk/volume.js';
import type { OnProgress } from '../../util/tasks/progress.js';

/** The data of a follower. It has the layout of a member's side folder, so that a takeover only renames it. */
export class FollowerData {
  readonly options: ServerOptions;
  readonly record: FollowerRecord;
  readonly files: FollowerFiles;
  readonly tool: PgBackRest;
  readonly earlier: EarlierRepositories;
  readonly server: SeparateServer;
  readonly pause: ReplayPause;

  private constructor(options: ServerOptions, record: FollowerRecord, folder: string) {
    this.options = options;
    this.record = record;
    this.files = new FollowerFiles(options.stateDirectory);
    this.tool = new PgBackRest(options, this.files.folder);
    this.earlier = new EarlierRepositories(options, this.files.folder);
    this.server = new SeparateServer(options, folder, this.files.folder);
    this.pause = new ReplayPause(this.server, this.files);
  }

  static async of(given: ServerOptions, record: FollowerRecord): Promise<FollowerData> {
    const options = forLongWork({ ...given, dataDirectory: record.dataDirectory });
    return new FollowerData(options, record, await sideFolder(options, 'follow'));
  }

  /** Undefined on a host that is no follower. */
  static async find(options: ServerOptions): Promise<FollowerData | undefined> {
    const record = await new FollowerFiles(options.stateDirectory).record();
    return record && FollowerData.of(options, record);
  }

  control(signal: AbortSignal): Promise<DataControlFile> {
    return readControl({ ...this.options, dataDirectory: this.server.data }, signal);
  }

  async requireReleased(): Promise<string> {
    const released = await this.files.released();
    if (released !== undefined) return released;
    throw new PgcmError(
      'refused',
      `${this.options.member} has no complete copy of a backup. Run: pgcm init --from-backup KIT --follow`,
    );
  }

  /** True once a takeover has ended the replay. There is no way back from that. */
  async isPromoted(signal: AbortSignal): Promise<boolean> {
    return (await this.control(signal)).timeline > timelineOf(await this.requireReleased());
  }

  /** How far the replay has got. The data may already depend on more WAL than the service has seen replayed. */
  async position(signal: AbortSignal): Promise<bigint> {
    const { redo, recovered } = await this.control(signal);
    const seen = (await this.files.pause()) ?? (await this.files.reportedPosition());
    return [redo, recovered.position].reduce((a, b) => (a > b ? a : b), seen);
  }

  /** Includes the earlier repositories while the replay needs them. Afterwards, this deletes their keys. */
  async archive(tool: PgBackRest, route: RestoreRoute, signal: AbortSignal): Promise<SourceArchive> {
    const { earlier, record } = this;
    const { segmentSize } = await this.control(signal);
    const present = new SourceArchive(tool, route, segmentSize);
    if ((await earlier.tools()).length === 0) return present;
    if (!(await present.isCompleteFrom(await this.position(signal), signal)))
      return new SourceArchive(tool, route, segmentSize, await earlier.readable(record.system, signal));
    await earlier.forget();
    return present;
  }

  /** Whether the segment of this position has more than the first part of a record after it. */
  async hasWalAfter(position: bigint, archive: SourceArchive, signal: AbortSignal): Promise<boolean> {
    if (position % archive.size === 0n) return false;
    const name = archive.segmentAt(position);
    const file = { name, path: join(this.server.data, WAL, name), segmentSize: Number(archive.size) };
    const { end, why } = await readWal(file, position, {
      signal,
      until: position + 1n,
      written: archive.endOf(name),
    });
    return end > position || why !== 'cut';
  }

  /** Lets the fetched WAL end at a pause. The rest comes from the archive again. PostgreSQL must be stopped. */
  async endWalAtPause(signal: AbortSignal): Promise<void> {
    if ((await this.files.pause()) === undefined) return;
    const { data } = this.server;
    const { segmentSize, isIncomplete } = await this.control(signal);
    // A backup is of no use without its WAL.
    if (isIncomplete || (await exists(join(data, 'backup_label')))) return this.files.savePause(undefined);
    const position = await this.position(signal);
    await this.files.savePause(position);
    for (const name of (await namesIn(join(data, WAL))).filter((one) => SEGMENT_NAME.test(one))) {
      const [path, kept] = [join(data, WAL, name), Number(position - beginOf(name, segmentSize))];
      if (kept <= 0) await removeFile(path);
      else if (kept < segmentSize) for (const size of [kept, segmentSize]) await truncate(path, size);
    }
  }

  async drop(_permit: FollowerPermit): Promise<void> {
    await this.#giveUp();
    await dropData(this.options, this.server.data);
  }

  /** An administrator who begins again needs the newest backup, after any gap. */
  async copy(
    permit: FollowerPermit,
    route: RestoreRoute,
    onProgress: OnProgress,
    signal: AbortSignal,
  ): Promise<void> {
    const { options, tool, record } = this;
    const { data } = this.server;
    await requireVolume(options);
    const hasFiles =
      (await exists(join(data, 'PG_VERSION'))) || (await exists(join(data, 'backup.manifest')));
    const backup =
      permit.ground === 'given-up'
        ? route.backups[0]
        : backupToFollow(
            backupsOn(route, (await tool.inventory(signal)).backups),
            delayedTime(record),
            hasFiles,
          );
    if (backup === undefined)
      throw new PgcmError(
        'conflict',
        `${options.member} must restore a backup again, but the source has none without bad pages, and this follower may have the good ones. Save what you need. To follow again, run: ${COPY_ANEW}`,
      );
    await this.#giveUp();
    const reuse = hasFiles ? (): Promise<void> => removeFile(join(data, 'postmaster.pid')) : undefined;
    const ground = await memberGround(options, data);
    const room = new Room('the restore', options.member, FOR_HOST);
    await room.watching(signal, (on) =>
      copyFiles({ options, tool, ground, room, reuse, onProgress }, backup, on),
    );
    const archive = new SourceArchive(tool, route, (await this.control(signal)).segmentSize);
    await this.files.saveReleased(archive.segmentAt(backup.end - 1n), archive.forks);
  }

  async #giveUp(): Promise<void> {
    await killRestored(this.server.data);
    await makeFolder(this.files.folder);
    await this.files.saveReleased(undefined);
    // The log could tell of a pause too.
    await replaceDurably(this.server.logFile, '');
    await this.files.savePause(undefined);
    await this.files.saveReport({ problems: ['the copy of the backup is not complete yet'] });
  }

  /**
   * Ends all processes on the data, and removes what an earlier start has left.
   * @param signalFile tells PostgreSQL whether to wait at the end of the WAL. Promoted data gets none
   * @returns the folders that the data has besides its directory
   */
  async prepareStart(
    signalFile: 'standby.signal' | 'recovery.signal' | undefined,
    signal: AbortSignal,
  ): Promise<readonly string[]> {
    const { data } = this.server;
    await killRestored(data);
    this.pause.forgetPostmaster();
    await endFetching(data, signal);
    for (const name of ['standby.signal', 'recovery.signal', 'postgresql.auto.conf'])
      await removeFile(join(data, name));
    if (signalFile !== undefined) await replaceDurably(join(data, signalFile), '');
    const places: string[] = [];
    // The replay of CREATE TABLESPACE links to the source's path, on which only that server saw the real folder.
    for (const [part, folder] of await outerFoldersOf(data)) {
      const place = await this.placeFor(part, folder);
      if (place !== folder) await relink(data, part, place);
      places.push(place);
    }
    return places;
  }

  placeFor(part: string, location: string): Promise<string> {
    return placeFor(this.options, this.server.data, part, location);
  }

  /** This needs no repository. */
  async neededSettings(signal: AbortSignal): Promise<NeededSettings> {
    const tool = { readText: (): Promise<string | undefined> => this.files.site() };
    return neededSettings(
      { options: this.options, tool },
      this.server.data,
      await this.control(signal),
      signal,
    );
  }

  /**
   * A restore_command for which the WAL ends with the released segment. If a segment cannot be fetched, PostgreSQL asks
   * for it on older timelines too. At a fork, that would be WAL which the source has left out.
   */
  async restoreCommand(
    tool: PgBackRest,
    earlier: readonly PgBackRest[],
    heedsPause: boolean,
  ): Promise<string> {
    const word = (path: string): string => shellWord(path).replaceAll('%', '%%');
    const isPaused = heedsPause ? `[ -e ${word(this.files.pauseFile)} ]` : 'false';
    const isLater = '[ "${wanted#????????}" \\> "${last#????????}" ]';
    const guard = [
      `wanted=%f; read -r last forks <${word(this.files.releasedFile)}`,
      `case $forks in *%f*) exit 1 ;; esac`,
      `case %f in *.history) ;; *) ${isPaused} || ${isLater} && exit 1 ;; esac`,
    ];
    const { data } = this.server;
    const fetches = [
      await fetchCommand(tool, data, undefined),
      ...earlier.map((one) => one.restoreCommand(data)),
    ];
    // A file is missing only if every repository says so.
    const attempts = fetches.map((one) => `(${one}); case $? in 0) exit 0 ;; 1) ;; *) status=255 ;; esac`);
    const command = [...guard, 'status=1', ...attempts, 'exit $status', ''].join('\n');
    // Up to version 15, PostgreSQL cuts a command off after 1,023 bytes.
    const script = join(this.files.folder, 'fetch-wal');
    await replaceDurably(
      script,
      command.replaceAll(/%[fp%]/g, (mark) => ({ '%f': '$1', '%p': '$2' })[mark] ?? '%'),
    );
    return `sh ${word(script)} %f "%p"`;
  }
}

/** A follower uses only what the source has stored by this time. Without a delay, no clocks are compared. */
export const delayedTime = ({ delay }: FollowerRecord): number =>
  delay === 0 ? Infinity : Date.now() - delay;

/** Prefers the newest backup that has ended by `time`. Files that exist may have the last good copy of a backup's bad page. */
export function backupToFollow<B extends Pick<Stored, 'endedAt' | 'hasBadPages'>>(
  backups: readonly B[],
  time: number,
  hasFiles: boolean,
): B | undefined {
  const usable = backups.filter(({ hasBadPages }) => !hasFiles || hasBadPages !== true);
  return usable.findLast(({ endedAt }) => Date.parse(endedAt) <= time) ?? usable[0];
}

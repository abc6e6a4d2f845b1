import { readFile, writeFile } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { PgcmError } from '../../domain/errors.js';
import { describeTarget, type Target } from '../../domain/backup/restore-target.js';
import { formatPosition } from '../../domain/replication/wal-position.js';
import { readControl } from '../../adapters/postgres/data/control-file.js';
import { namesIn, OF_WAL, WAL, type OuterFolders } from '../../adapters/postgres/disk/layout.js';
import { moveWalOut } from '../../adapters/postgres/disk/places.js';
import type { Room } from '../../adapters/postgres/disk/room.js';
import { requireSandbox } from '../../adapters/postgres/disk/sandbox.js';
import { makeFolder } from '../../adapters/postgres/files.js';
import { ancestorHistory, reserveTimelines } from '../../adapters/postgres/wal/histories.js';
import type { ServerOptions } from '../../adapters/postgres/options.js';
import { removeFuturePrepared } from '../../adapters/postgres/promotion/future-prepared.js';
import type { Settings } from '../../adapters/postgres/settings/settings.js';
import {
  historyName,
  parseTimelineHistory,
  walFileName,
} from '../../adapters/postgres/wal/timeline-history.js';
import { moveTree, removeTree } from '../../util/files/folders.js';
import { usableMemory } from '../../util/memory.js';
import { lastSegment, untilArchived } from '../backup/archive-end.js';
import { replayBuffers } from './buffers.js';
import { neededSettings, SAVED_SETTINGS, type NeededSettings } from './data-settings.js';
import { endFetching, fetchCommand } from './fetching.js';
import { needsOf, type Ground } from './ground.js';
import { beforeDrop } from './half-dropped.js';
import type { Stored } from '../../adapters/pgbackrest/contents.js';
import { type PgBackRest, despiteOutages } from '../../adapters/pgbackrest/pgbackrest.js';
import { withLoadableLibraries } from './libraries.js';
import { replay } from './replay.js';
import { type RestoreRoute, segmentAt } from './route.js';
import { killRestored, type SeparateServer } from './separate-server.js';
import { forLongWork } from '../../adapters/postgres/data/patience.js';
import { hasEndedEarly } from './last-segment.js';
import type { Amount, OnProgress } from '../../util/tasks/progress.js';
import { showingReplay } from '../backup/replay-progress.js';
import {
  hasLogged,
  lastReplayedCommitTime,
  lastReplayedRecord,
} from '../../adapters/postgres/output/replay-log.js';
import { COPYING_BACKUP } from '../../domain/cluster/doing.js';

export interface RestoreRecovery {
  readonly options: ServerOptions;
  readonly tool: PgBackRest;
  readonly route: RestoreRoute;
  readonly server: SeparateServer;
  readonly ground: Ground;
  /** The caller watches it. */
  readonly room: Room;
  /** A position that the cluster has reached. A replay to the end fails if the archive lacks a segment before it. */
  readonly written?: bigint | undefined;
  /**
   * - `copy`: the server runs, and is writable. Nothing of it reaches the archive.
   * - `standby`: the server is stopped, and still in recovery.
   * - a number: like `copy`, but on this timeline, and with its WAL marked for the archive.
   */
  readonly as: 'copy' | 'standby' | number;
  readonly settings?: Settings;
  /** Puts old files into the new folders. The restore keeps those that equal the backup's. */
  readonly reuse?: ((data: string, tablespaces: OuterFolders) => Promise<void>) | undefined;
  readonly onProgress: OnProgress;
}

/** The backup that was used, and the settings with which the server runs. */
export interface RecoveredData extends NeededSettings {
  readonly backup: Stored;
}

/** Restores a backup, and replays the WAL up to the target. After a failure, the data is deleted, unless it reuses files. */
export async function recover(recovery: RestoreRecovery, signal: AbortSignal): Promise<RecoveredData> {
  const { options, route } = recovery;
  await requireSandbox(options, signal);
  try {
    for (const backup of route.backups) {
      const recovered = await recoverFrom({ ...recovery, options: forLongWork(options) }, backup, signal);
      if (recovered !== undefined) return recovered;
    }
    const at = lastReplayedCommitTime(await recovery.server.log());
    const hint =
      route.target.kind === 'time'
        ? `That line of history has no later commit${at === undefined ? '' : ` than the one at ${at}`}, for example because nobody wrote. To get all of it, use: --to latest`
        : `Check the ${route.target.kind === 'point' ? 'name' : 'position'}, and see: pgcm backup list`;
    throw new PgcmError('refused', `the archive ends before ${describeTarget(route.target)}. ${hint}`);
  } catch (error) {
    await clear(recovery);
    throw error;
  }
}

function clear({ ground, reuse }: Pick<RestoreRecovery, 'ground' | 'reuse'>): Promise<void> {
  return reuse === undefined ? ground.clear() : killRestored(ground.data);
}

/**
 * @param before a position that replaces the target
 * @returns undefined if the WAL has ended before the target
 */
async function recoverFrom(
  recovery: RestoreRecovery,
  backup: Stored,
  signal: AbortSignal,
  before?: bigint,
): Promise<RecoveredData | undefined> {
  const { options, tool, route, server, ground, room, as, written = 0n, onProgress } = recovery;
  const { data } = server;
  const { target } = route;
  const places = await copyFiles(recovery, backup, signal);
  const control = await readControl({ ...options, dataDirectory: data }, signal);
  const segmentSize = BigInt(control.segmentSize);
  onProgress('preparing the replay');
  const last = await despiteOutages(() => lastSegment(tool, route, segmentSize, written, signal), signal);
  // A segment that is still on its way would look like a gap, whatever the target.
  await despiteOutages(() => untilArchived(tool, route, segmentSize, [backup.end, last], signal), signal);
  if (typeof as === 'number') await steerTimeline(data, route, as);
  // A cluster can write faster than this server replays, so the end of the archive is the one that it has now.
  const next = (last > backup.end ? last : backup.end) + segmentSize;
  const endsBefore =
    target.kind === 'end' && as !== 'standby' ? walFileName(route.timeline, next, segmentSize) : undefined;
  const needed = await neededSettings(recovery, data, control, signal);
  const settings = {
    ...replayBuffers(backup.size + Number(next - backup.end), await usableMemory()),
    restore_command: await fetchCommand(tool, data, endsBefore),
    recovery_target_timeline: String(route.timeline),
    ...(as === 'standby' ? stopNear(last, backup) : targetSettings(target, before)),
    ...(typeof as === 'number' && { archive_mode: 'on' }),
    ...recovery.settings,
  };
  const newPlace = async (part: string, location: string): Promise<string> => {
    const place = await ground.placeFor(part, location);
    await room.require([[place, 0]]);
    return place;
  };
  const replaying = withLoadableLibraries(server, needed.settings, (loadable) =>
    replay(server, { ...loadable, ...settings }, places, newPlace, signal),
  );
  const end =
    before ?? (target.kind === 'position' ? target.position : target.kind === 'end' ? next : undefined);
  const span = { segmentSize: control.segmentSize, end };
  const { isReady, ...used } = await showingReplay(() => server.log(), span, onProgress, replaying);
  const recovered = { backup, settings: used.settings, warnings: [...needed.warnings, ...used.warnings] };
  await endFetching(data, signal);
  const log = await server.log();
  const lastRecord = lastReplayedRecord(log) ?? backup.end;
  if (!isReady) {
    if (as === 'standby' && hasLogged(log, 'stopped-at-target')) return recovered;
    if (!hasLogged(log, 'target-missed'))
      throw new PgcmError(
        'unavailable',
        `the replay of the backup ${backup.label} failed on ${options.member}: ${await server.failure()}`,
      );
    // A restore point may still be before the gap, and follow an older backup.
    if (lastRecord < last && target.kind !== 'point') throw gap('refused', lastRecord, last);
    return undefined;
  }
  const reached = await endOfReplay(server, signal);
  if (target.kind === 'end') {
    if (reached <= last) throw gap('unavailable', lastRecord, last);
    const segment = segmentAt(route, last, segmentSize);
    if (await hasEndedEarly(tool, server, { segment, segmentSize: control.segmentSize, reached }, signal))
      throw damage(segment, lastRecord);
    return recovered;
  }
  if (before !== undefined) return recovered;
  const earlier = await beforeDrop(
    { tool, route, server, segmentSize, range: [backup.end, reached] },
    signal,
  );
  return earlier === undefined ? recovered : recoverFrom(recovery, backup, signal, earlier);
}

/** @returns the folders that the data has besides its directory */
export async function copyFiles(
  {
    options,
    tool,
    ground,
    room,
    reuse,
    onProgress,
  }: Pick<RestoreRecovery, 'options' | 'tool' | 'ground' | 'room' | 'reuse' | 'onProgress'>,
  backup: Stored,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const { data, wal } = ground;
  await clear({ ground, reuse });
  const tablespaces = await tool.tablespaces(backup.label, signal);
  const needs = await needsOf(ground, backup.size, tablespaces);
  if (reuse === undefined) await room.require(needs);
  await makeFolder(data);
  const folders = new Map<string, string>();
  for (const { part, location } of tablespaces) folders.set(part, await ground.placeFor(part, location));
  await reuse?.(data, folders);
  // The old files have most of the room already, so the disks are only watched.
  if (reuse !== undefined) await room.require(needs.map(([folder]) => [folder, 0]));
  const places = [...folders].map(([part, folder]) => `--tablespace-map=${basename(part)}=${folder}`);
  const onAmount = (amount?: Amount): void => onProgress(COPYING_BACKUP, amount);
  onAmount();
  await tool.restore(backup.label, { data, places, isDelta: reuse !== undefined }, onAmount, signal);
  await moveTree(join(data, 'postgresql.auto.conf'), join(data, SAVED_SETTINGS));
  await moveTree(join(data, 'standby.signal'), join(data, 'recovery.signal'));
  // pgBackRest brings back every folder that was on the disk of the WAL.
  for (const name of await namesIn(join(data, WAL)))
    if (!OF_WAL.test(name)) await removeTree(join(data, WAL, name));
  await removeFuturePrepared({ ...options, dataDirectory: data }, signal, (segment, path) =>
    despiteOutages(() => tool.fetch(segment, path, data, signal), signal),
  );
  if (wal === undefined) return [...folders.values()];
  const place = await ground.placeFor(WAL, wal);
  await moveWalOut(data, place, signal);
  return [...folders.values(), place];
}

/** The position at which the new timeline begins. */
export async function endOfReplay(server: SeparateServer, signal: AbortSignal): Promise<bigint> {
  const timeline = await server.timeline(signal);
  const text = await readFile(join(server.data, WAL, historyName(timeline)), 'utf8');
  return parseTimelineHistory(text, timeline, server.data).at(-1)?.position ?? 0n;
}

function gap(code: 'refused' | 'unavailable', lastRecord: bigint, last: bigint): PgcmError {
  const at = formatPosition(lastRecord);
  return new PgcmError(
    code,
    `the archive has a gap: the replay ends at ${at}, but the cluster has written WAL beyond ${formatPosition(last)}. ` +
      `To restore what is there, use --to ${at}. If the cluster still runs, find out why WAL is missing, and then run: pgcm backup now`,
  );
}

function damage(segment: string, lastRecord: bigint): PgcmError {
  const at = formatPosition(lastRecord);
  return new PgcmError(
    'unavailable',
    `the archived WAL file ${segment} is damaged after ${at}. To restore what is there, use --to ${at}. ` +
      'If the cluster still runs, check the disks of its primary, and run: pgcm backup now',
  );
}

/** PostgreSQL takes the first number that has no history file. */
export async function steerTimeline(
  data: string,
  { timeline, history }: Pick<RestoreRoute, 'timeline' | 'history'>,
  next: number,
): Promise<void> {
  for (let one = 2; one <= timeline; one += 1) {
    const text = one === timeline ? history : ancestorHistory(history, one);
    if (text !== undefined) await writeFile(join(data, 'pg_wal', historyName(one)), text);
  }
  await reserveTimelines(data, next);
}

export function targetSettings(target: Target, before: bigint | undefined): Settings {
  const promote = { recovery_target_action: 'promote' };
  if (before !== undefined)
    return { ...promote, recovery_target_lsn: formatPosition(before), recovery_target_inclusive: 'off' };
  if (target.kind === 'end') return {};
  if (target.kind === 'point') return { ...promote, recovery_target_name: target.name };
  if (target.kind === 'position') return { ...promote, recovery_target_lsn: formatPosition(target.position) };
  return {
    ...promote,
    recovery_target_time: describeTarget(target).replace('T', ' ').replace('Z', '+00'),
  };
}

/** The primary still has the WAL from the archive's last segment on. */
function stopNear(end: bigint, backup: Stored): Settings {
  const where =
    end > backup.end ? { recovery_target_lsn: formatPosition(end) } : { recovery_target: 'immediate' };
  return { ...where, recovery_target_action: 'shutdown' };
}

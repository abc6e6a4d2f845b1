import { readFile, rename, rm, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { PgcmError } from '../domain/errors.js';
import { describeTarget, type Target } from '../domain/restore-target.js';
import { formatPosition } from '../domain/wal-position.js';
import { readControlFile, type DataControlFile } from '../postgres/server/control-file.js';
import { makeFolder } from '../postgres/server/files.js';
import { ancestorHistory, reserveTimelines } from '../postgres/server/histories.js';
import type { ServerOptions } from '../postgres/server/options.js';
import { deleteData, type OuterFolders } from '../postgres/server/outer-folders.js';
import { KILL_LIMIT, killProcesses } from '../postgres/server/processes.js';
import type { Settings } from '../postgres/server/settings.js';
import { configuredValue } from '../postgres/server/start-settings.js';
import { historyName, parseTimelineHistory } from '../postgres/server/timeline-history.js';
import { beginOf, timelineOf } from '../postgres/server/wal-segment.js';
import type { PgBackRest, Stored } from './pgbackrest.js';
import { requireRoom } from './room.js';
import type { Route } from './route.js';
import type { SeparateServer } from './separate-server.js';

export type OnProgress = (step: string, percent: number) => void;

export interface Recovery {
  readonly options: ServerOptions;
  readonly tool: PgBackRest;
  readonly route: Route;
  readonly server: SeparateServer;
  /** pgBackRest's options that say where the tablespaces of this backup go. */
  readonly places: (backup: Stored) => Promise<readonly string[]>;
  /** The outer folders of other data, which must survive. */
  readonly keep: OuterFolders;
  /**
   * - `copy`: the server runs, and is writable. Nothing of it reaches the archive.
   * - `standby`: the server is stopped, and still in recovery.
   * - a number: like `copy`, but on this timeline, and with its WAL marked for the archive.
   */
  readonly as: 'copy' | 'standby' | number;
  readonly settings?: Settings;
  readonly onProgress: OnProgress;
}

/** ALTER SYSTEM's values from the backup, such as an archive_command, must not apply to the separate server. */
export const SAVED_SETTINGS = 'postgresql.auto.conf.backup';

/**
 * Restores a backup, and replays the WAL up to the target. After a failure, the data is deleted.
 * @returns the backup that was used
 */
export async function recover(recovery: Recovery, signal: AbortSignal): Promise<Stored> {
  const { route, server, keep } = recovery;
  try {
    for (const backup of route.backups) {
      await discard(server.data, keep);
      if (await recoverFrom(recovery, backup, signal)) return backup;
    }
    const hint =
      route.target.kind === 'time'
        ? 'It has no commit after that time. Choose an earlier one'
        : `Check the ${route.target.kind === 'point' ? 'name' : 'position'}, and see: pgcm backup list`;
    throw new PgcmError('refused', `the archive ends before ${describeTarget(route.target)}. ${hint}`);
  } catch (error) {
    await discard(server.data, keep);
    throw error;
  }
}

/** Ends all processes that use restored data, and deletes it. */
export async function discard(data: string, keep: OuterFolders): Promise<void> {
  await killProcesses(data, KILL_LIMIT, new AbortController().signal);
  await deleteData(data, keep);
}

/** @returns false if the WAL has ended before the target */
async function recoverFrom(recovery: Recovery, backup: Stored, signal: AbortSignal): Promise<boolean> {
  const { options, tool, route, server, as, onProgress } = recovery;
  const { data } = server;
  await requireRoom(dirname(data), backup.size, options.member);
  await makeFolder(data);
  const places = await recovery.places(backup);
  onProgress('copying the backup', 0);
  await tool.restore(
    backup.label,
    { data, places },
    (percent) => onProgress('copying the backup', percent),
    signal,
  );
  await rename(join(data, 'postgresql.auto.conf'), join(data, SAVED_SETTINGS));
  await rename(join(data, 'standby.signal'), join(data, 'recovery.signal'));
  const control = await readControlFile(
    data,
    { binDir: options.binDir, timeout: options.local.timeout },
    signal,
  );
  const end = beginOf(route.last, control.segmentSize);
  if (typeof as === 'number') await steerTimeline(data, route, as);
  await server.start({
    ...(await neededSettings(options, control, signal)),
    restore_command: tool.restoreCommand(data),
    recovery_target_timeline: String(route.timeline),
    ...(as === 'standby' ? stopNear(end, backup) : targetSettings(route.target)),
    ...(typeof as === 'number' && { archive_mode: 'on' }),
    ...recovery.settings,
  });
  const watch = async (): Promise<void> => {
    await requireRoom(data, 0, options.member);
    onProgress('replaying the WAL', 0);
  };
  const isReady = await server.untilReady(watch, signal);
  if (!isReady) {
    const log = await readFile(server.logFile, 'latin1');
    await rm(server.logFile);
    if (as === 'standby' && log.includes('shutdown at recovery target')) return true;
    if (log.includes('recovery ended before configured recovery target')) return false;
    const reason = /^(?:ERROR: |.*(?:FATAL|PANIC): ).*/m.exec(log)?.[0] ?? log.trim().split('\n').at(-1);
    throw new PgcmError(
      'unavailable',
      `the replay of the backup ${backup.label} has failed on ${options.member}: ${reason?.slice(0, 400) ?? ''}`,
    );
  }
  if (route.target.kind === 'end') await requireEnd(recovery, end, signal);
  return true;
}

/** A replay without a target takes a missing segment for the end. */
async function requireEnd({ server, route }: Recovery, end: bigint, signal: AbortSignal): Promise<void> {
  const timeline = await server.timeline(signal);
  const text = await readFile(join(server.data, 'pg_wal', historyName(timeline)), 'utf8');
  const reached = parseTimelineHistory(text, timeline, server.data).at(-1)?.position ?? 0n;
  // The last segment of an older timeline can lie beyond the point at which the next one began.
  if (reached >= end || route.timeline !== timelineOf(route.last)) return;
  throw new PgcmError(
    'unavailable',
    `the archive has a gap: the replay ends at ${formatPosition(reached)}, but there is WAL up to ${formatPosition(end)}. Run: pgcm backup now`,
  );
}

/** PostgreSQL takes the first number that has no history file. */
async function steerTimeline(data: string, { timeline, history }: Route, next: number): Promise<void> {
  for (let one = 2; one <= timeline; one += 1) {
    const text = one === timeline ? history : ancestorHistory(history, one);
    if (text !== undefined) await writeFile(join(data, 'pg_wal', historyName(one)), text);
  }
  await reserveTimelines(data, next);
}

/** The settings on which the WAL depends. */
async function neededSettings(
  options: ServerOptions,
  control: DataControlFile,
  signal: AbortSignal,
): Promise<Settings> {
  const own = (name: string): Promise<string | undefined> =>
    configuredValue(options, name, signal).catch(() => undefined);
  const larger = async (name: keyof DataControlFile['limits']): Promise<string> =>
    String(Math.max(control.limits[name], Number((await own(name)) ?? 0)));
  return {
    max_prepared_transactions: await larger('max_prepared_transactions'),
    max_locks_per_transaction: await larger('max_locks_per_transaction'),
    track_commit_timestamp: (await own('track_commit_timestamp')) ?? 'off',
    shared_preload_libraries: (await own('shared_preload_libraries')) ?? '',
  };
}

function targetSettings(target: Target): Settings {
  const promote = { recovery_target_action: 'promote' };
  if (target.kind === 'end') return {};
  if (target.kind === 'point') return { ...promote, recovery_target_name: target.name };
  if (target.kind === 'position') return { ...promote, recovery_target_lsn: formatPosition(target.position) };
  return {
    ...promote,
    recovery_target_time: target.time.toISOString().replace('T', ' ').replace('Z', '+00'),
  };
}

/** The primary still has the WAL from the archive's last segment on. */
function stopNear(end: bigint, backup: Stored): Settings {
  const where =
    end > backup.end ? { recovery_target_lsn: formatPosition(end) } : { recovery_target: 'immediate' };
  return { ...where, recovery_target_action: 'shutdown' };
}

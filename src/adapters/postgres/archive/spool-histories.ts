import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { ArchiveStanding } from '../../../domain/backup/archive.js';
import {
  mayUnspoolAbandoned,
  type SpooledPromotion,
  type UnspoolPermit,
} from '../../../domain/permits/unarchived-wal.js';
import { ifExists } from '../../../util/files/if-exists.js';
import type { Fetch } from './archive.js';
import { Pauses } from './archive-pauses.js';
import { ancestorHistory, parentIn, PLACEHOLDER } from '../wal/histories.js';
import type { ServerOptions } from '../options.js';
import { findPostmaster } from '../process/processes.js';
import { historyName } from '../wal/timeline-history.js';
import { timelineOf } from '../wal/wal-segment.js';
import type { WalSpool } from './wal-spool.js';

/**
 * A restore counts up through the history files in the archive, stops at the first missing number, and follows the last
 * file that it found. So the archive needs a file for every number, and its newest file must be that of a confirmed
 * timeline. The functions here decide which history files go to the archive.
 */

/** Adds a placeholder for each number that the promotion to `timeline` has skipped. */
export async function spoolSkipped(options: ServerOptions, spool: WalSpool, timeline: number): Promise<void> {
  const parent = parentIn(await localHistory(options, timeline)) ?? timeline;
  for (let skipped = parent + 1; skipped < timeline; skipped += 1) {
    // A real file for this number has come from the archive, and must not be overwritten there.
    if (parentIn(await localHistory(options, skipped)) !== undefined) continue;
    await spool.addText(historyName(skipped), PLACEHOLDER);
  }
}

/**
 * Adds the history files that the archive lacks below the current timeline.
 * @returns false if the archive does not have the history file of `timeline` yet, or does not answer
 */
export async function spoolMissing(
  options: ServerOptions,
  spool: WalSpool,
  timeline: number,
  fetch: Fetch,
  signal: AbortSignal,
): Promise<boolean> {
  const has = async (one: number): Promise<boolean> => (await fetch(historyName(one), signal)) !== undefined;
  const text = await localHistory(options, timeline);
  if (parentIn(text) === undefined || !(await has(timeline))) return false;
  const spooled = await spool.names();
  const missing: number[] = [];
  for (let one = timeline - 1; one > 1; one -= 1) {
    if (spooled.includes(historyName(one)) || (await has(one))) continue;
    // restore_command also fails if the archive is down. So check that it still works, and ask once more.
    if (!(await has(timeline))) return false;
    if (!(await has(one))) missing.push(one);
  }
  // Newest first, because a placeholder waits only for files that are in the spool already.
  for (const one of missing) await spool.addText(historyName(one), ancestorHistory(text, one) ?? PLACEHOLDER);
  return true;
}

export interface SortedSpool {
  /** The files that belong into the archive. */
  readonly wanted: readonly string[];
  /** Those of the wanted files that are placeholders. */
  readonly placeholders: readonly string[];
  /** The promotions that have failed, or may still fail. */
  readonly unconfirmed: readonly Omit<SpooledPromotion, 'runsWithoutIt'>[];
}

/**
 * Sorts the files in the spool. A real history file in the spool stands for a promotion that may have failed. The files
 * of such a promotion are not wanted until the outcome is known: the member may still be promoted again, and
 * continue from the timeline that it began.
 * @param confirmed the timeline of the confirmed primary, or undefined if it is not known
 */
export async function sortSpool(
  options: ServerOptions,
  spool: WalSpool,
  confirmed: number | undefined,
): Promise<SortedSpool> {
  const names = await spool.names();
  const parents = new Map<string, number | undefined>();
  for (const name of names.filter((one) => one.endsWith('.history'))) {
    parents.set(name, parentIn((await ifExists(readFile(spool.path(name), 'utf8'))) ?? ''));
  }
  const placeholders = [...parents].filter(([, parent]) => parent === undefined).map(([name]) => name);
  const unwanted = new Set<string>();
  const unconfirmed: SortedSpool['unconfirmed'][number][] = [];
  for (const [history, parent] of parents) {
    const timeline = timelineOf(history);
    if (parent === undefined) continue;
    const line = confirmed === undefined ? '' : await localHistory(options, confirmed);
    const isAncestor =
      parentIn(line) === undefined ? undefined : ancestorHistory(line, timeline) !== undefined;
    if (timeline === confirmed || isAncestor === true) continue;
    const files = [
      ...placeholders.filter((name) => timelineOf(name) > parent && timelineOf(name) < timeline),
      ...names.filter((name) => name.endsWith('.partial') && timelineOf(name) === parent),
      ...names.filter((name) => name !== history && timelineOf(name) === timeline),
      history,
    ];
    for (const name of files) unwanted.add(name);
    unconfirmed.push({ timeline, files, confirmed, isAncestor });
  }
  const isWanted = (name: string): boolean => !unwanted.has(name);
  return { wanted: names.filter(isWanted), placeholders: placeholders.filter(isWanted), unconfirmed };
}

/** Removes the files of failed promotions from the spool. */
export async function discardAbandoned(
  options: ServerOptions,
  spool: WalSpool,
  standing: ArchiveStanding | undefined,
  onRemoved: (permit: UnspoolPermit) => void,
): Promise<void> {
  const { dataDirectory } = options;
  for (const promotion of (await sortSpool(options, spool, standing?.timeline)).unconfirmed) {
    const runsWithoutIt =
      (await findPostmaster(dataDirectory)) !== undefined &&
      parentIn(await localHistory(options, promotion.timeline)) === undefined;
    const isMoving = standing?.isPrimary !== true && (await Pauses.read(dataDirectory)).has('wal_keep_size');
    const permit = mayUnspoolAbandoned({ ...promotion, runsWithoutIt }, isMoving);
    if (permit === undefined) continue;
    await spool.remove(permit);
    onRemoved(permit);
  }
}

/** The text of a history file in pg_wal. Empty if there is no such file. */
async function localHistory({ dataDirectory }: ServerOptions, timeline: number): Promise<string> {
  return (await ifExists(readFile(join(dataDirectory, 'pg_wal', historyName(timeline)), 'utf8'))) ?? '';
}

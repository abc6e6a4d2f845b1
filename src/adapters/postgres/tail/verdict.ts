import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { haveSamePast, leftAt } from '../../../domain/replication/ancestry.js';
import type { TailVerdict } from '../../../domain/replication/tail.js';
import { parsePosition, type TimelineSwitch } from '../../../domain/replication/wal-position.js';
import type { EntitledPrimary, Upstream } from '../../../domain/server.js';
import { checkSameCluster, compareLastBytes } from '../data/compare.js';
import type { ServerOptions } from '../options.js';
import { configuredValue } from '../process/start-settings.js';
import { LocalWal } from '../wal/local-wal.js';
import { readPrimaryWal, type PrimaryWal } from '../wal/primary-wal.js';
import { readUsedHistory, walFileName } from '../wal/timeline-history.js';
import { requireMapBits } from './compare-maps.js';
import { readCrashedData, requireAccountableWal, type CrashedData } from './crashed-data.js';
import { TailDoubt } from './doubt.js';
import { requireUnwritten } from './pages.js';
import { readReplay, readTail, type CreatedFiles, type TailChanges } from './records.js';
import { listOwnFiles, listPrimaryFiles, requireSameFiles } from './relation-files.js';
import { requireNoStatus, SavedStatuses } from './statuses.js';

/** See `TailCutter.judge`. docs/developers/tail.md explains why these rules suffice. */
export async function judgeTail(
  options: ServerOptions,
  primary: EntitledPrimary,
  signal: AbortSignal,
): Promise<TailVerdict> {
  try {
    return await examine(options, primary, signal);
  } catch (error) {
    if (error instanceof TailDoubt) return { kind: 'stays', rule: error.rule, why: error.message };
    throw error;
  }
}

async function examine(
  options: ServerOptions,
  primary: EntitledPrimary,
  signal: AbortSignal,
): Promise<TailVerdict> {
  const data = await readCrashedData(options, signal);
  if (data === undefined) return { kind: 'none' };
  const { timeline, segmentSize, systemIdentifier } = data.control;
  const wal = await readPrimaryWal(options, primary, signal);
  checkSameCluster(options, systemIdentifier, wal.systemIdentifier, primary);
  const position = leftAt(wal.history, timeline);
  const local = new LocalWal(data.directory, segmentSize);
  if (position === undefined || (await local.reachAfter(timeline, position)) === undefined)
    return { kind: 'none' };
  const fork = { timeline, position };

  requireAccountableWal(data, position);
  // On a busy host, each login to the primary takes as long as reading megabytes of WAL.
  const checks = [
    requireSameHistory(options, data, fork, wal, primary, signal),
    requireNoReturn(options, data, fork, signal),
    readOwnWal(data, fork, signal),
    listOwnFiles(data),
    listPrimaryFiles(options, data, primary, signal),
  ] as const;
  // None may outlive the verdict, and the first in this order names the rule.
  for (const outcome of await Promise.allSettled(checks))
    if (outcome.status === 'rejected') throw outcome.reason;
  const [, , { end, pages, files }, own, theirs] = await Promise.all(checks);
  await requireSameFiles(data, { own, primary: theirs }, files);
  await requireUnwritten(data, pages, position, signal);
  if (!files.logsMapPages) await requireMapBits(options, data, { own, wal, ...files }, primary, signal);
  return { kind: 'removable', fork, end, primaryTimeline: wal.timeline };
}

/** @returns of the tail's pages, those that the replay does not overwrite */
async function readOwnWal(
  data: CrashedData,
  fork: TimelineSwitch,
  signal: AbortSignal,
): Promise<TailChanges & { readonly files: CreatedFiles }> {
  await requireNoSnapshot(data, fork.position);
  const tail = await readTail(data, fork, signal);
  await requireNoStatus(data, tail.transactions);
  const statuses = await SavedStatuses.read(data);
  const files = await readReplay(data, fork, tail.pages, statuses, signal);
  statuses.requireAllExplained();
  return { ...tail, files };
}

/** Two promotions can give two timelines the same number. */
async function requireSameHistory(
  options: ServerOptions,
  { directory, control: { segmentSize } }: CrashedData,
  fork: TimelineSwitch,
  wal: PrimaryWal,
  primary: Upstream,
  signal: AbortSignal,
): Promise<void> {
  const own = await readUsedHistory(directory, fork.timeline, options.local.timeout, signal);
  if (own === undefined || !haveSamePast(fork.timeline, own, wal.history))
    throw new TailDoubt('history', `timeline ${fork.timeline} has another history on ${primary.name}`);
  if ((await compareLastBytes(options, { ...fork, segmentSize }, wal, primary, signal)) !== 'fits')
    throw new TailDoubt('history', `${primary.name} has other WAL before the fork, or has removed it`);
}

/** The archive gets the segment with the fork only if it is complete. A restore_command would prefer it to the local one. */
async function requireNoReturn(
  options: ServerOptions,
  { directory, control: { segmentSize } }: CrashedData,
  { timeline, position }: TimelineSwitch,
  signal: AbortSignal,
): Promise<void> {
  const name = walFileName(timeline, position, BigInt(segmentSize));
  if (!(await new LocalWal(directory, segmentSize).isFinished(name))) return;
  if ((await configuredValue(options, 'restore_command', signal)) !== '')
    throw new TailDoubt('archive', `restore_command could bring it back with ${name}`);
}

/** Logical decoding finds its saved snapshots by their LSN alone, which the new timeline uses again. */
async function requireNoSnapshot({ directory }: CrashedData, fork: bigint): Promise<void> {
  for (const name of await readdir(join(directory, 'pg_logical', 'snapshots'))) {
    const position = parsePosition(name.replace('-', '/').replace(/\.snap.*/, ''));
    if (position === undefined || position >= fork)
      throw new TailDoubt('snapshot', `logical decoding has saved the snapshot ${name}`);
  }
}

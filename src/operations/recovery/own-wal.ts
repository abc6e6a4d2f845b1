import { keptCommits } from '../../adapters/etcd/stores/cluster/recovery-records.js';
import { removeDurably, replaceDurably } from '../../adapters/postgres/files.js';
import type { ServerOptions } from '../../adapters/postgres/options.js';
import { readFlushed, readPrimaryWal, type PrimaryWal } from '../../adapters/postgres/wal/primary-wal.js';
import { describeError, hasCode } from '../../domain/errors.js';
import type { MemberWal } from '../../domain/replication/own-wal.js';
import { isHarmless, type LostCommits } from '../../domain/replication/recovery.js';
import type { Upstream } from '../../domain/server.js';
import { statePath } from '../../util/files/state-paths.js';
import { countLostCommits } from './commits.js';
import { pastFiles } from './twins.js';
import { WalFiles } from './wal-files.js';
import { configuredValue } from '../../adapters/postgres/process/start-settings.js';
import { hasUnarchivedWal, wasPrimary } from '../../adapters/postgres/archive/left-wal.js';
import { compareLastBytes } from '../../adapters/postgres/data/compare.js';
import { isEarlierData, untilBoot } from '../../adapters/postgres/data/state-files.js';
import { readState } from '../../util/files/state-reader.js';
import { forkOf, haveSamePast, lineageOf, passedAt } from '../../domain/replication/ancestry.js';
import { LocalWal } from '../../adapters/postgres/wal/local-wal.js';
import { labelledStart } from '../../adapters/postgres/wal/needed-wal.js';
import { isSound, mayHideCommits, readWal, type WalEnding } from '../../adapters/postgres/wal/wal-reader.js';
import { hasPage } from '../../adapters/postgres/wal/wal-pages.js';
import { SEGMENT_HEADER } from '../../adapters/postgres/wal/wal-format.js';

export function ownWal(options: ServerOptions): MemberWal {
  const reachOf: MemberWal['reachOf'] = async (timeline, replayed, signal, onProgress) => {
    const wal = await WalFiles.open(options, signal);
    if (wal.timeline > timeline) return passedAt(wal.lineage, timeline);
    const from = replayed ?? wal.control.redo;
    const last = await wal.lastSegment(onProgress);
    // The last record can be longer than a segment.
    for (let back = 0n; last - back > from; back = 2n * back + wal.size) {
      const { end, lastRecord } = await wal.ending(last - back, { signal, mayStartInRecord: true });
      if (lastRecord !== undefined) return end;
    }
    const { end } = await wal.ending(from, { signal });
    // A restartpoint may have removed the files meanwhile.
    const { redo } = (await WalFiles.open(options, signal)).control;
    return redo > end ? reachOf(timeline, redo, signal, onProgress) : end;
  };
  return {
    timeline: async (signal) => (await WalFiles.open(options, signal)).timeline,
    async endOf(timeline, position, signal, onProgress) {
      const wal = await WalFiles.open(options, signal);
      if (wal.timeline > timeline) return passedAt(wal.lineage, timeline);
      return position ?? (await wal.endOfReplay(signal, onProgress)).end;
    },
    reachOf,
    async offer(after, position, signal, onProgress) {
      const wal = await WalFiles.open(options, signal);
      if (wal.timeline !== after.timeline || wal.control.isIncomplete) return 0n;
      const ending = await wal.ending(after.position, { signal, written: position, onProgress });
      const wouldSendDamage = !isSound(ending) && (position ?? 0n) > ending.end;
      return wouldSendDamage || mayHaveRunAlone(ending, wal) ? 0n : ending.end;
    },
    async hasRecordIn({ first, fork, received }, signal) {
      const { segmentSize, checkpoint } = (await WalFiles.open(options, signal)).control;
      const source = new LocalWal(options.dataDirectory, segmentSize).source(first);
      const oneRecord = { signal, until: fork + 1n };
      const ending = await readWal(source, fork, oneRecord);
      if (ending.end > fork) return ending.end <= received;
      // The data has passed the fork, so the record there is recycled or damaged.
      if (checkpoint > fork) return true;
      if (!mayHideCommits(ending)) return false;
      if (!(await hasPage(source, fork).catch(() => false))) return true;
      // A power cut can tear what the primary wrote after the tail. Nobody has confirmed that.
      return (await readWal(source, fork, { ...oneRecord, written: received })).why === 'damage';
    },
    flushedOn: (primary, timeline, signal) => readFlushed(options, primary, timeline, signal),
    commitsMissingOn: (...args) => commitsMissingOn(options, ...args),
    provenRun: untilBoot(options.stateDirectory, 'proven-run'),
    hasRestoreCommand: async (signal) => Boolean(await configuredValue(options, 'restore_command', signal)),
    earlierData: {
      isMarked: () => isEarlierData(options),
      unmark: () => removeDurably(statePath(options.stateDirectory, 'earlier-data')),
    },
    kept: keptCommitsFile(options),
    past: pastFiles(options, reachOf),
  };
}

/**
 * A standby that is started without standby.signal writes a shutdown checkpoint, and goes on with the same timeline.
 * The cluster's primary writes one as the last record of its timeline, and with archiving in a new file. The record in
 * etcd bars a member that would need WAL from before the checkpoint of a restart in place.
 */
function mayHaveRunAlone({ firstShutdown, lastRecord }: WalEnding, wal: WalFiles): boolean {
  if (firstShutdown === undefined) return false;
  return firstShutdown !== lastRecord || firstShutdown - wal.segmentOf(firstShutdown) > SEGMENT_HEADER;
}

async function commitsMissingOn(
  options: ServerOptions,
  primary: Upstream,
  timeline: number,
  signal: AbortSignal,
  mayBeBehind = false,
): Promise<LostCommits> {
  const theirs = await readPrimaryWal(options, primary, signal);
  const wal = await WalFiles.open(options, signal);
  const name = options.member;
  const unknown = (doubt: string): LostCommits => ({ name, count: 0, first: undefined, last: undefined, doubt }); // oxfmt-ignore
  const isSameHistory =
    wal.timeline === theirs.timeline && haveSamePast(wal.timeline, wal.lineage, theirs.history);
  if (isSameHistory && !mayBeBehind)
    return unknown(`${primary.name} no longer has the WAL that it has sent to this member`);
  const mayDescend = mayBeBehind && wal.timeline > theirs.timeline;
  const kept = mayDescend ? lineageOf(theirs.history, theirs.timeline, theirs.flushed) : theirs.history;
  const lost = { name, system: theirs.systemIdentifier, kept };
  const inDoubt = (error: unknown): LostCommits => {
    if (hasCode(error, 'refused', 'unavailable')) return unknown(describeError(error));
    throw error;
  };
  const found = isSameHistory
    ? unknown('')
    : await countLostCommits(wal, lost, signal, passedAt(wal.lineage, timeline)).catch(inDoubt);
  if (!mayBeBehind || !isHarmless(found)) return found;
  const foreign = await findForeignWal(options, wal, theirs, primary, signal);
  if (foreign === 'none') return found;
  return unknown(
    foreign === 'likely'
      ? `it has run as a primary, and ${primary.name} does not have the same WAL`
      : `its WAL cannot be compared with that of ${primary.name} any more, so writes outside the cluster would not show`,
  );
}

/**
 * A standby that is started without standby.signal writes on the old timeline, so its commits seem to be the cluster's.
 * Only the bytes of its WAL tell it from a former primary, or from a snapshot of one. An end exactly at the fork proves
 * nothing: with archiving, every clean shutdown ends at the same offset in a new file.
 */
async function findForeignWal(
  options: ServerOptions,
  wal: WalFiles,
  theirs: PrimaryWal,
  primary: Upstream,
  signal: AbortSignal,
): Promise<'none' | 'likely' | 'unknown'> {
  const { control, lineage, timeline } = wal;
  const hasUnarchived = await hasUnarchivedWal(options, control, signal);
  const fork = forkOf(lineage, lineageOf(theirs.history, theirs.timeline)) ?? 0n;
  const promotedAt = lineage.at(-2)?.position ?? 0n;
  // The count has then covered its whole timeline, but the files of that timeline must not reach the archive.
  if (fork <= promotedAt) return hasUnarchived ? 'likely' : 'none';
  const ending = await wal.endOfReplay(signal).catch((error: unknown) => {
    if (hasCode(error, 'refused', 'unavailable')) return undefined;
    throw error;
  });
  if (ending !== undefined) {
    const isBeforeFork = ending.end < fork;
    const end = { timeline, position: isBeforeFork ? ending.end : fork, segmentSize: control.segmentSize };
    const bytes = await compareLastBytes(options, end, theirs, primary, signal);
    if (bytes === 'differs') return 'likely';
    // Foreign WAL may begin beyond a bad sector.
    if (bytes === 'fits' && !(isBeforeFork && mayHideCommits(ending))) return 'none';
  }
  if (hasUnarchived || (await wasPrimary(options.dataDirectory, control))) return 'likely';
  // A start as a standby erases the traces of a run as a primary. Only a base backup that has never run is beyond doubt.
  return (await labelledStart(options.dataDirectory)) === undefined ? 'unknown' : 'none';
}

export function keptCommitsFile({
  stateDirectory,
  member,
}: Pick<ServerOptions, 'stateDirectory' | 'member'>): MemberWal['kept'] {
  const file = statePath(stateDirectory, 'kept-commits.json');
  const doubt = `its note of them is damaged (${file})`;
  const assumed = { name: member, count: 0, first: undefined, last: undefined, doubt, isGivenUp: false };
  return {
    read: () =>
      readState(file, 'kept-commits.json', (text) => keptCommits.parse(Buffer.from(text), file), assumed),
    write: (kept) => (kept ? replaceDurably(file, keptCommits.stored(kept)) : removeDurably(file)),
  };
}

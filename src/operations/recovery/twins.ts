import { WalSpool } from '../../adapters/postgres/archive/wal-spool.js';
import { compareLastBytes } from '../../adapters/postgres/data/compare.js';
import {
  hasStandbySignal,
  readKnownPast,
  writeKnownPast,
} from '../../adapters/postgres/data/known-past-file.js';
import { replaceDurably } from '../../adapters/postgres/files.js';
import type { ServerOptions } from '../../adapters/postgres/options.js';
import { readPrimaryWal, type PrimaryWal } from '../../adapters/postgres/wal/primary-wal.js';
import { timelineOf } from '../../adapters/postgres/wal/wal-segment.js';
import { describeError, hasCode } from '../../domain/errors.js';
import { mayUnspoolTwin } from '../../domain/permits/unarchived-wal.js';
import { ancestorsIn, forkOf, lineageOf, OPEN_END, type Lineage } from '../../domain/replication/ancestry.js';
import { firstTwin, lastCommonNumber } from '../../domain/replication/known-past.js';
import type { MemberWal, PastComparison, PastFiles } from '../../domain/replication/own-wal.js';
import { isHarmless, type LostCommits, type LostHost } from '../../domain/replication/recovery.js';
import type { Comparison, Upstream } from '../../domain/server.js';
import { statePath } from '../../util/files/state-paths.js';
import { countLostCommits } from './commits.js';
import { WalFiles } from './wal-files.js';

/** Tells timelines apart that have the same number. See known-past.ts. */

/** This much of a timeline includes the record that ends the recovery, which has the time of the promotion in microseconds. */
const FIRST_BYTES = 256n;

interface Context {
  readonly options: ServerOptions;
  readonly reachOf: MemberWal['reachOf'];
}

export function pastFiles(options: ServerOptions, reachOf: MemberWal['reachOf']): PastFiles {
  return {
    read: () => readKnownPast(options),
    write: (past) => writeKnownPast(options, past),
    hasStandbySignal: () => hasStandbySignal(options),
    compare: (...args) => compare({ options, reachOf }, ...args),
    isTwinOf: (...args) => isTwinOf({ options, reachOf }, ...args),
    isolate: (twin) => isolate(options, twin),
  };
}

async function compare(
  context: Context,
  primary: Upstream,
  since: number,
  mustCount: boolean,
  signal: AbortSignal,
): Promise<PastComparison> {
  const { options } = context;
  const theirs = await readPrimaryWal(options, primary, signal);
  const wal = await WalFiles.open(options, signal);
  const lineage = lineageOf(theirs.history, theirs.timeline, theirs.flushed);
  const common = lastCommonNumber(wal.lineage, lineage);
  const bytes =
    common < since ? undefined : await compareTimeline(context, wal, common, theirs, primary, signal);
  const twin = firstTwin(wal.lineage, lineage, since, bytes?.kind === 'fits');
  if (twin === undefined && !mustCount) return {};
  const lost = { name: options.member, system: theirs.systemIdentifier, kept: lineage };
  const isProven = twin === undefined || twin > common || (twin === common && bytes?.isTwin === true);
  const missing = await countFromTwin(wal, lost, twin, isProven, signal).catch((error: unknown) => {
    if (!hasCode(error, 'refused', 'unavailable')) throw error;
    return { name: lost.name, count: 0, first: undefined, last: undefined, doubt: describeError(error) };
  });
  return { twin, missing };
}

/**
 * Counts the commits that the cluster lacks, with all those from the timeline `twin` on.
 * @param isProven false if that timeline may yet be the cluster's
 */
export async function countFromTwin(
  wal: WalFiles,
  lost: Pick<LostHost, 'name' | 'system' | 'kept'>,
  twin: number | undefined,
  isProven: boolean,
  signal: AbortSignal,
): Promise<LostCommits> {
  const kept: Lineage = twin === undefined ? lost.kept : ancestorsIn(lost.kept, twin);
  const found = await countLostCommits(wal, { ...lost, kept }, signal);
  if (twin === undefined || isProven || isHarmless(found)) return found;
  const doubt = `two promotions may have used timeline ${twin}, and its WAL does not prove that it has followed the cluster's`;
  return { name: lost.name, count: 0, first: undefined, last: undefined, doubt };
}

/** Compares the first WAL of a timeline. If one of the two has recycled it, compares the last WAL that both should have. */
async function compareTimeline(
  { options, reachOf }: Context,
  wal: WalFiles,
  timeline: number,
  theirs: PrimaryWal,
  source: Upstream,
  signal: AbortSignal,
): Promise<{ readonly kind: Comparison['kind']; readonly isTwin?: boolean }> {
  const reach = await reachOf(wal.timeline, undefined, signal).catch((error: unknown) => {
    if (hasCode(error, 'refused')) return undefined;
    throw error;
  });
  if (reach === undefined) return { kind: 'unknown' };
  const own = lineageOf(wal.lineage.slice(0, -1), wal.timeline, reach);
  const end = forkOf(own, lineageOf(theirs.history, theirs.timeline, theirs.flushed)) ?? reach;
  const first = (ancestorsIn(own, timeline).at(-1)?.position ?? 0n) + FIRST_BYTES;
  const { segmentSize } = wal.control;
  const before = (position: bigint): Promise<Comparison['kind']> =>
    compareLastBytes(options, { timeline: wal.timeline, position, segmentSize }, theirs, source, signal);
  const kind = await before(first < end ? first : end);
  return kind === 'unknown' ? { kind: await before(end) } : { kind, isTwin: kind === 'differs' };
}

async function isTwinOf(context: Context, source: Upstream, signal: AbortSignal): Promise<boolean> {
  const wal = await WalFiles.open(context.options, signal);
  const { timeline, control } = wal;
  if (timeline === 1) return false;
  // The source may be a standby, so this asks it for the files of this member's own lineage.
  const history = wal.lineage.slice(0, -1);
  const assumed = { ...control, timeline, history, flushed: OPEN_END, checkpointTimeline: timeline };
  return (await compareTimeline(context, wal, timeline, assumed, source, signal)).kind === 'differs';
}

/** The mark comes first, so that no further file moves to the spool. */
async function isolate(options: ServerOptions, twin: number): Promise<void> {
  await replaceDurably(statePath(options.stateDirectory, 'earlier-data'), '');
  const spool = await WalSpool.of(options);
  await spool?.remove(mayUnspoolTwin((await spool.names()).filter((name) => timelineOf(name) >= twin)));
}

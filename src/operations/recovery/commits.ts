import type { LostCommits, LostHost } from '../../domain/replication/recovery.js';
import type { WalFiles } from './wal-files.js';
import { forkOf, OPEN_END } from '../../domain/replication/ancestry.js';
import { mayHideCommits } from '../../adapters/postgres/wal/wal-reader.js';
import {
  changesRows,
  commitIn,
  isHousekeeping,
  newestXidIn,
} from '../../adapters/postgres/output/waldump.js';
import type { WalCommit, WalRecord } from '../../adapters/postgres/output/waldump.js';

/** Finds commits in the WAL. */

/** @param last where the last record of the replay begins */
export async function lastCommitTime(
  wal: WalFiles,
  last: bigint,
  signal: AbortSignal,
): Promise<string | undefined> {
  // Each attempt reads twice as far back.
  for (let back = 0n; ; back = 2n * back + wal.size) {
    const wanted = back < last ? wal.segmentOf(last - back) : 0n;
    const first = await wal.firstSegment(wanted - wal.size);
    const from = wanted > first ? wanted : first;
    const { lastCommit } = await wal.ending(from, { signal, mayStartInRecord: true });
    if (lastCommit !== undefined) return new Date(lastCommit).toISOString();
    if (from === first) return undefined;
  }
}

/** Transaction IDs wrap around. */
const precedes = (a: number, b: number): boolean => ((a - b) | 0) < 0;

/** After this many records, the highest transaction ID so far is known well enough. */
const FIRST_RECORDS = 100;

/** Tells the commits that changed a table from those with which pgcm tests its standbys. Give it all records, in order. */
class Changes {
  readonly #changed = new Set<number>();
  readonly #housekeeping = new Set<number>();
  /** A transaction up to this ID may have made all its changes before the first record. */
  #horizon: number | undefined;
  #records = 0;

  see(record: WalRecord, isBeforeFork: boolean): void {
    const xid = newestXidIn(record);
    if (xid === 0) return;
    if (this.#horizon === undefined || (isBeforeFork && this.#records < FIRST_RECORDS)) {
      if (this.#horizon === undefined || precedes(this.#horizon, xid)) this.#horizon = xid;
      this.#records += 1;
    }
    if (changesRows(record)) this.#changed.add(xid);
    else if (isHousekeeping(record)) this.#housekeeping.add(xid);
  }

  /** Also forgets the transaction. In doubt, the answer is true. */
  madeBy({ xid, subtransactions }: WalCommit): boolean {
    const isSeen = [xid, ...subtransactions].filter((one) => this.#changed.delete(one)).length > 0;
    const isKnown = this.#housekeeping.delete(xid) || precedes(this.#horizon ?? xid, xid);
    return isSeen || !isKnown;
  }
}

/** Counts the commits before `end` that the cluster lacks, and that changed a table. */
export async function countLostCommits(
  wal: WalFiles,
  { name, system, kept }: Pick<LostHost, 'name' | 'system' | 'kept'>,
  signal: AbortSignal,
  end = OPEN_END,
): Promise<LostCommits> {
  const none = { name, count: 0, first: undefined, last: undefined };
  const fork = wal.control.systemIdentifier === system ? forkOf(wal.lineage, kept) : undefined;
  if (fork === undefined)
    return { ...none, doubt: 'its data is too old to compare it with that of the cluster' };
  if (fork >= end) return { ...none, doubt: '' };
  const { checkpoint, recovered, isIncomplete } = wal.control;
  const written = !isIncomplete && recovered.position > fork ? recovered.position : undefined;
  // This comes first, because the WAL may still grow.
  const tail = await wal.endingAfter(fork, { signal, written, until: end });
  const before = wal.segmentOf(fork) - wal.size;
  const [oldest, last] = [await wal.firstSegment(before), await wal.lastSegment()];
  const doubt = fork < oldest ? 'PostgreSQL has removed the first WAL that it wrote after the loss' : '';
  let found: LostCommits = { ...none, doubt };
  const changes = new Changes();
  let reached = 0n;
  const onRecord = (record: WalRecord): void => {
    reached = record.position;
    changes.see(record, record.position < fork);
    const commit = commitIn(record);
    if (commit !== undefined && changes.madeBy(commit) && record.position >= fork && record.position < end)
      found = { ...found, count: found.count + 1, first: found.first ?? commit.at, last: commit.at };
  };
  const hasFork = wal.segmentOf(fork) <= last;
  if (hasFork) await wal.read({ first: before > oldest ? before : oldest, last }, onRecord, signal);
  const isUncounted = (record = 0n): boolean => record >= fork && record > reached;
  const isCutShort =
    mayHideCommits(tail) ||
    isUncounted(tail.lastRecord) ||
    isUncounted(checkpoint) ||
    (hasFork && reached < fork && recovered.position > fork);
  return isCutShort ? { ...found, doubt: doubt || 'a part of its WAL cannot be read' } : found;
}

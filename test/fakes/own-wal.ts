import type { KeptCommits } from '../../src/domain/replication/lost-wal.js';
import type { KnownPast } from '../../src/domain/replication/known-past.js';
import type { MemberWal, PastComparison } from '../../src/domain/replication/own-wal.js';
import type { LostCommits } from '../../src/domain/replication/recovery.js';
import type { Upstream } from '../../src/domain/server.js';
import { OwnCommits } from '../../src/member/observe/wal/own-commits.js';

export const commits = (count: number, doubt = ''): LostCommits => ({
  ...{ name: 'pg02', count, doubt },
  ...{ first: '2026-01-01T10:00:00.000Z', last: '2026-01-01T10:00:05.000Z' },
});

const answer = <T>(value: T | Error): Promise<T> =>
  value instanceof Error ? Promise.reject(value) : Promise.resolve(value);

export class FakeOwnWal implements MemberWal {
  newest: number | Error = 2;
  end: bigint | Error = 0n;
  offered: bigint | Error = 0n;
  hasRecordInTail = false;
  flushed: bigint | Error | undefined;
  missing: LostCommits | Error = commits(0);
  /** The timeline of each count. */
  readonly counted: number[] = [];
  proven: string | undefined = 'first';
  note: KeptCommits | undefined;

  restoreCommand = false;
  isEarlierData = false;

  known: KnownPast | undefined;
  hasStandbySignal = true;
  comparison: PastComparison | Error = {};
  /** `since` and `mustCount` of each comparison. */
  readonly compared: [number, boolean][] = [];
  isTwinOfSource = false;

  hasRestoreCommand = () => answer(this.restoreCommand);
  timeline = () => answer(this.newest);
  endOf = () => answer(this.end);
  reachOf = () => answer(this.end);
  offer: MemberWal['offer'] = () => answer(this.offered);
  hasRecordIn = () => answer(this.hasRecordInTail);
  flushedOn = () => answer(this.flushed);
  commitsMissingOn = (_primary: Upstream, timeline: number) => {
    this.counted.push(timeline);
    return answer(this.missing);
  };

  readonly provenRun = {
    read: () => answer(this.proven),
    write: (run: string) => Promise.resolve(void (this.proven = run)),
  };
  readonly earlierData = {
    isMarked: () => answer(this.isEarlierData),
    unmark: () => Promise.resolve(void (this.isEarlierData = false)),
  };
  readonly past: MemberWal['past'] = {
    read: () => answer(this.known),
    write: (past) => Promise.resolve(void (this.known = past)),
    hasStandbySignal: () => answer(this.hasStandbySignal),
    compare: (_primary, since, mustCount) => {
      this.compared.push([since, mustCount]);
      return answer(this.comparison);
    },
    isTwinOf: () => answer(this.isTwinOfSource),
    isolate: () => Promise.resolve(void (this.isEarlierData = true)),
  };
  readonly kept = {
    read: () => answer(this.note),
    write: (note: KeptCommits | undefined) => Promise.resolve(void (this.note = note)),
  };
}

/** For a stand-in of the observer. */
export function walParts(wal = new FakeOwnWal()) {
  const proof = { isProven: true, expectedStops: 0, expectStop: (): void => void (proof.expectedStops += 1) };
  return { wal, proof, commits: new OwnCommits(wal, 'pg02') };
}

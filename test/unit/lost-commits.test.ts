import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { countLostCommits } from '../../src/operations/recovery/commits.js';
import type { WalFiles } from '../../src/operations/recovery/wal-files.js';
import { forkOf, OPEN_END } from '../../src/domain/replication/ancestry.js';
import type { WalRecord } from '../../src/adapters/postgres/output/waldump.js';

type Line = readonly [position: number, xid: number, manager: string, text: string];

const change = (at: number, xid: number, how = 'INSERT', file = 16_384): Line => [at, xid, 'Heap', `${how} off 1, blkref #0: rel 1663/16400/${file} blk 0`]; // oxfmt-ignore
const commit = (at: number, xid: number, more = '', how = 'COMMIT'): Line => [at, xid, 'Transaction', `${how} 2026-01-01 10:00:00.${at}123 UTC${more}`]; // oxfmt-ignore
const message = (at: number, xid: number, prefix: string): Line => [at, xid, 'LogicalMessage', `MESSAGE prefix "${prefix}"`]; // oxfmt-ignore
const running: Line = [210, 0, 'Standby', 'RUNNING_XACTS nextXid 100 latestCompletedXid 99'];

/** A segment has 100 bytes. The cluster has left this member's timeline at 350. */
function count(
  lines: readonly Line[],
  {
    first = 100n,
    last = 400n,
    checkpoint = 210n,
    recovered = 0n,
    system = '7',
    end = OPEN_END,
    tail = {},
  } = {},
) {
  const wal = {
    control: { systemIdentifier: system, checkpoint, recovered: { position: recovered } },
    lineage: [{ timeline: 2, position: OPEN_END }],
    size: 100n,
    segmentOf: (position: bigint) => position - (position % 100n),
    endingAfter: () => Promise.resolve({ why: 'clean', ...tail }),
    firstSegment: () => Promise.resolve(first),
    lastSegment: () => Promise.resolve(last),
    read(range: { first: bigint; last: bigint }, onRecord: (record: WalRecord) => void) {
      assert.ok(range.first >= first && range.first <= last);
      for (const [at, xid, manager, text] of [running, ...lines])
        if (at >= range.first) onRecord({ position: BigInt(at), xid, manager, text });
      return Promise.resolve();
    },
  };
  const lost = { name: 'pg02', system: '7', kept: [{ timeline: 2, position: 350n }] };
  return countLostCommits(wal as unknown as WalFiles, lost, new AbortController().signal, end);
}

describe('the count of the commits that the cluster lacks', () => {
  const cases: Record<string, readonly [number, ...Line[]]> = {
    'a commit before the fork': [0, change(300, 100), commit(349, 100)],
    'a commit right at the fork': [1, change(300, 100), commit(350, 100)],
    'a change without a commit': [0, change(360, 100), commit(370, 100, '', 'ABORT')],
    'a change in the last of two savepoints': [1, change(360, 102), commit(370, 100, '; subxacts: 101 102')],
    'a prepared transaction': [1, change(360, 100), commit(370, 0, '', 'COMMIT_PREPARED 100:')],
    'a transaction that began before the WAL that is read': [1, commit(370, 99)],
    'one that is known only from a later ID': [1, change(220, 110), change(230, 90), commit(370, 105)],
    'one with a message of the application': [1, message(360, 99, 'app'), commit(370, 99)],
    'one that only takes a lock now': [1, change(360, 99, 'LOCK'), commit(370, 99)],
    'a new one that changes nothing': [0, change(360, 100, 'LOCK'), commit(370, 100)],
    "pgcm's test row": [0, message(360, 99, 'pgcm'), commit(370, 99)],
    ANALYZE: [0, change(360, 99, 'UPDATE', 2619), commit(370, 99)],
    'ANALYZE and a change': [1, change(355, 100), change(360, 100, 'UPDATE', 2619), commit(370, 100)],
  };
  for (const how of ['INSERT+INIT', 'MULTI_INSERT', 'UPDATE', 'HOT_UPDATE', 'DELETE'])
    cases[how] = [1, change(360, 100, how), commit(370, 100)];
  cases['COPY'] = [1, [360, 100, 'Heap2', 'MULTI_INSERT 9 tuples'], commit(370, 100)];
  for (const [name, [expected, ...lines]] of Object.entries(cases))
    it(`is ${expected} for ${name}`, async () => {
      const found = await count(lines, { last: 300n });
      assert.deepEqual([found.count, found.doubt], [expected, '']);
    });

  it('takes no transaction for new only because the first records have no ID', async () => {
    const lines: Line[] = [[310, 0, 'XLOG', 'FPI'], commit(360, 99)];
    assert.equal((await count(lines, { first: 300n })).count, 1);
  });

  it('names the first and the last time, and leaves out a later timeline', async () => {
    const lines = [commit(360, 97), commit(410, 98), commit(420, 99)];
    const { count: found, first, last } = await count(lines, { end: 420n });
    assert.deepEqual([found, first, last], [2, '2026-01-01T10:00:00.360Z', '2026-01-01T10:00:00.410Z']);
  });

  it('is in doubt whenever WAL after the fork could not be read', async () => {
    const doubts = async (files: object, ...lines: Line[]) => (await count(lines, files)).doubt !== '';
    for (const files of [{ system: '8' }, { first: 400n }, { checkpoint: 350n }, { recovered: 351n }])
      assert.equal(await doubts(files), true, Object.keys(files).join());
    assert.equal(await doubts({ checkpoint: 361n }, change(360, 100)), true);
    assert.equal(await doubts({ checkpoint: 350n, recovered: 360n }, change(350, 100)), false);
    for (const files of [{ recovered: 350n }, { last: 100n }, { first: 400n, end: 350n }])
      assert.equal(await doubts(files), false, Object.keys(files).join());
  });

  it('is in doubt if damage may hide a commit, but not after a torn write', async () => {
    const doubts = async (tail: object, last = 400n) =>
      (await count([change(360, 100)], { tail, last })).doubt !== '';
    for (const tail of [{ why: 'damage' }, { why: 'doubt' }, { lastRecord: 370n }])
      assert.deepEqual([await doubts(tail), await doubts(tail, 200n)], [true, true]);
    for (const tail of [{ why: 'cut' }, { why: 'doubt', isOnlyTail: true }, { lastRecord: 360n }])
      assert.equal(await doubts(tail), false);
  });

  it('begins where the first of the two has left their last common timeline', () => {
    const line = (...ends: bigint[]) => ends.map((position, at) => ({ timeline: at + 1, position }));
    assert.deepEqual(
      [forkOf(line(5n, 9n), line(5n, 7n, 20n)), forkOf(line(5n, 6n, 30n), line(5n, 7n))],
      [7n, 6n],
    );
  });
});

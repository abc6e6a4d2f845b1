import assert from 'node:assert/strict';
import { it } from 'node:test';
import { endedByPromotion } from '../../src/adapters/postgres/output/data-state.js';
import * as replay from '../../src/adapters/postgres/output/replay-log.js';
import { commitIn, isDestruction, isPrepare } from '../../src/adapters/postgres/output/waldump.js';

const record = (manager: string, text: string) => ({ manager, text, xid: 7, position: 1n });

it('reads how far a replay has got, and why it has ended', () => {
  const log = [
    'LOG:  restored log file "000000010000000000000003" from archive',
    'LOG:  restored log file "00000002.history" from archive',
    'LOG:  redo done at 0/3000028 system usage',
    'LOG:  last completed transaction was at log time 2026-01-01 10:00:00.5+00',
    'FATAL:  recovery ended before configured recovery target was reached',
  ].join('\n');
  assert.deepEqual(replay.restoredSegments(log), ['000000010000000000000003']);
  assert.deepEqual([replay.lastReplayedRecord(log), replay.lastReplayedRecord('')], [0x3000028n, undefined]);
  assert.equal(replay.lastReplayedCommitTime(log), '2026-01-01 10:00:00.5+00');
  assert.deepEqual(
    [replay.hasLogged(log, 'target-missed'), replay.hasLogged(log, 'fetch-failed')],
    [true, false],
  );
});

it('tells a promotion from a restore in a history file', () => {
  assert.deepEqual(
    endedByPromotion('1\t0/3\tno recovery target specified\n\n2\t0/5\tbefore 2026-01-01\n'),
    [1],
  );
});

it('finds the records of pg_waldump that decide where a replay can stop', () => {
  const commit = commitIn(record('Transaction', 'COMMIT_PREPARED 9: 1970-01-01 00:00:01.234567 UTC'));
  assert.deepEqual(commit, { at: '1970-01-01T00:00:01.234Z', time: 1_234_567, xid: 9, subtransactions: [] });
  assert.ok(isPrepare(record('Transaction', 'PREPARE gid x: 2026-01-01')));
  const records = [
    record('Database', 'DROP dir 1663/16384'),
    record('Heap', 'INPLACE off: 5, blkref #0: rel 1664/0/1262 blk 0'),
    record('Heap', 'INPLACE off: 5, blkref #0: rel 1663/5/1259 blk 0'),
  ];
  assert.deepEqual(records.map(isDestruction), [true, true, false]);
});

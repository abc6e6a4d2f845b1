import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  canFollow,
  haveSamePast,
  includesEnd,
  includesStart,
  lineageOf,
  OPEN_END,
  passedAt,
  timelineOfSegment,
  timelinesAt,
} from '../../src/domain/replication/ancestry.js';

describe('the ancestry of timelines', () => {
  const history = [
    { timeline: 1, position: 120n },
    { timeline: 2, position: 150n },
    { timeline: 4, position: 300n },
  ];
  const lineage = lineageOf(history, 5);

  it('includes what ends at a fork, but not what begins there', () => {
    assert.deepEqual(
      [150n, 151n].map((at) => includesEnd(lineage, 2, at)),
      [true, false],
    );
    assert.deepEqual(
      [149n, 150n].map((at) => includesStart(lineage, 2, at)),
      [true, false],
    );
  });

  it('includes nothing of a skipped or later timeline', () => {
    assert.deepEqual(
      [3, 5, 6].map((timeline) => includesEnd(lineage, timeline, 0n)),
      [false, true, false],
    );
    assert.deepEqual(
      [3, 4, 6].map((timeline) => passedAt(lineage, timeline)),
      [150n, 300n, OPEN_END],
    );
  });

  it('can be followed unless the checkpoint or the replay is beyond the fork', () => {
    const follows = (checkpoint: bigint, timeline: number, position: bigint) =>
      canFollow({ timeline: 1, checkpoint, recovered: { timeline, position } }, lineage);
    assert.deepEqual([follows(119n, 0, 0n), follows(120n, 0, 0n)], [true, false]);
    assert.deepEqual([follows(100n, 2, 150n), follows(100n, 2, 151n)], [true, false]);
  });

  it('tells two timelines with one number apart by their past alone', () => {
    const first = history.slice(0, 1);
    assert.ok(haveSamePast(2, lineage, lineageOf(first, 2)));
    for (const other of [first, lineageOf(first, 2, 151n), lineageOf(first, 3, 150n)])
      assert.ok(!haveSamePast(4, lineage, other) && !haveSamePast(4, other, lineage));
  });

  it('reads a segment with forks from its newest timeline', () => {
    const positions = [99n, 119n, 120n, 299n, 300n];
    assert.deepEqual(
      positions.map((at) => timelinesAt(lineage, at, 100n)),
      [[1], [4, 2, 1], [4, 2], [4], [5]],
    );
    assert.deepEqual(
      positions.map((at) => timelineOfSegment(history, 5, at, 100n)),
      [1, 4, 4, 4, 5],
    );
  });
});

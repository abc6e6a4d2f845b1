import assert from 'node:assert/strict';
import { afterEach, beforeEach, describe, it, mock } from 'node:test';
import { ArchiveWait } from '../../src/member/act/archive-wait.js';

describe('a standby that needs WAL which the primary has removed', () => {
  let now: number;
  let wait: ArchiveWait;
  beforeEach(() => {
    [now, wait] = [0, new ArchiveWait()];
    mock.method(performance, 'now', () => now);
  });
  afterEach(() => mock.restoreAll());

  function needsCopyAfter(seconds: number, lacksWalAfter: bigint): boolean {
    now += seconds * 1_000;
    const result = wait.judge({ kind: 'unknown', why: 'the WAL is removed', lacksWalAfter });
    return result.kind === 'differs' && result.needsCopy === true;
  }

  it('is copied after its replay has stood still for a minute', () => {
    const found = Array.from({ length: 5 }, () => needsCopyAfter(15, 100n));
    assert.deepEqual(found, [false, false, false, false, true]);
  });

  it('is left alone while the archive supplies WAL', () => {
    for (let position = 1n; position < 20n; position += 1n) assert.equal(needsCopyAfter(15, position), false);
  });

  it('gets a new minute after it was down', () => {
    assert.deepEqual([needsCopyAfter(0, 100n), needsCopyAfter(600, 100n)], [false, false]);
  });
});

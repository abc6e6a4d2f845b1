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

  const minute = (): boolean => Array.from({ length: 5 }, () => needsCopyAfter(15, 100n)).includes(true);

  it('tries the archive again after a copy has failed at once', () => {
    assert.equal(minute(), true);
    wait.forget();
    assert.deepEqual([needsCopyAfter(5, 100n), needsCopyAfter(10, 100n)], [false, true]);
  });

  it('waits for a slow fetch, unless the one before it has failed', async () => {
    let fail!: (error: Error) => void;
    const first = wait.during(new Promise((_, reject) => (fail = reject)));
    assert.equal(minute(), false);
    fail(new Error('no answer'));
    await assert.rejects(first);
    void wait.during(new Promise(() => undefined));
    assert.equal(needsCopyAfter(1, 100n), true);
  });

  it('waits for a replay that has not reached the gap', () => {
    assert.equal(minute(), true);
    assert.equal(
      wait.judge({ kind: 'unknown', why: '', lacksWalAfter: 100n, isReplaying: true }).kind,
      'unknown',
    );
  });

  it('does not take data that contradicts the archive for merely behind', async () => {
    await wait.during(Promise.resolve('foreign'));
    const verdict = wait.judge({ kind: 'unknown', why: '', lacksWalAfter: 100n });
    assert.deepEqual([verdict.kind, 'lacksWalAfter' in verdict], ['differs', false]);
  });
});

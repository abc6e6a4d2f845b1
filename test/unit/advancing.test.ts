import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Backlog } from '../../src/member/decide/backlog.js';
import { Stalled, whileAdvancing, type Gauge } from '../../src/util/time/advancing.js';
import { sleep, untilAborted } from '../../src/util/time/deadline.js';
import { blockFor, useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();
const never = new AbortController().signal;
const copying = (gauge: Gauge) => ({ what: 'copying', gauge, stall: 400 });

describe('waiting for work', () => {
  it('goes on for many times the limit while the gauge moves', async () => {
    const seldom = () => Math.floor(performance.now() / 300);
    assert.equal(await whileAdvancing(copying(seldom), never, (on) => sleep(20_000, on)), 'elapsed');
  });

  it('ends the work when it has stopped advancing', async () => {
    const stop = performance.now() + 5_000;
    let given = never;
    const gauge = () => Math.min(performance.now(), stop);
    await assert.rejects(
      whileAdvancing(copying(gauge), never, (on) => untilAborted((given = on))),
      /copying: no progress for 400ms/,
    );
    assert.ok(given.aborted);
    assert.ok(performance.now() >= stop + 400 && performance.now() < stop + 1_000);
  });

  it('takes a gauge that fails or hangs for no progress, and does not pile questions up', async () => {
    let asked = 0;
    const hangs = () => new Promise<number>(() => (asked += 1));
    for (const gauge of [hangs, () => Promise.reject(new Error('refused')), () => undefined])
      await assert.rejects(whileAdvancing(copying(gauge), never, untilAborted), Stalled);
    assert.equal(asked, 1);
  });

  it('does not count the time in which this host was paused', async () => {
    const paused = (on: AbortSignal) => {
      blockFor(10_000);
      return sleep(150, on);
    };
    assert.equal(
      await whileAdvancing(
        copying(() => 0),
        never,
        paused,
      ),
      'elapsed',
    );
  });

  it('does not measure quick work', async () => {
    let asked = 0;
    await whileAdvancing({ what: 'promoting', gauge: () => (asked += 1) }, never, (on) => sleep(900, on));
    await sleep(5_000, never);
    assert.equal(asked, 0);
  });
});

describe('a backlog of WAL', () => {
  const GB = 2n ** 30n;

  it('delays a claim only while it is large and shrinks', () => {
    const backlog = new Backlog();
    const looks = [[1n, 0], [2n, 5_000], [2n, 5_500], [2n, 6_500], [3n, 7_000], [GB - 1n, 7_500]] as const; // oxfmt-ignore
    assert.deepEqual(
      looks.map(([replayed, now]) => backlog.isShrinking(GB, replayed, now)),
      [true, true, true, false, true, false],
    );
  });
});

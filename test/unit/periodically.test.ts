import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { LogOnce } from '../../src/util/tasks/log-once.js';
import { periodically, type Schedule } from '../../src/util/tasks/periodically.js';
import { WakeUp } from '../../src/util/tasks/wake-up.js';
import { monotonic } from '../../src/util/time/clock.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

/** Runs one turn for each outcome ('' is a success), and aborts in one more. @returns when each of them began */
async function turns(schedule: Schedule, outcomes: readonly string[]): Promise<readonly number[]> {
  const [stop, began, times] = [new AbortController(), monotonic(), [] as number[]];
  await periodically(schedule, stop.signal, () => {
    const outcome = outcomes[times.length];
    if (outcome === undefined) stop.abort();
    else times.push(Math.round(monotonic() - began));
    return outcome ? Promise.reject(new Error(outcome)) : Promise.resolve();
  });
  return times;
}

describe('a periodic task', () => {
  it('begins after the interval, after another pause, or at once', async () => {
    assert.deepEqual(await turns({ interval: 100 }, ['', '']), [100, 200]);
    assert.deepEqual(await turns({ interval: 100, first: 30 }, ['', '']), [30, 130]);
    assert.deepEqual(await turns({ interval: 100, first: 'at once' }, ['', '']), [0, 100]);
  });

  it('asks for the interval before each pause', async () => {
    let pause = 0;
    assert.deepEqual(await turns({ interval: () => (pause += 10) }, ['', '', '']), [10, 30, 60]);
  });

  it('can be woken, and waits only for that if it has no interval', async () => {
    const wake = new WakeUp();
    setTimeout(() => wake.now(), 40);
    assert.deepEqual(await turns({ interval: 100, wake }, ['', '']), [40, 140]);
    for (const at of [5_000, 6_000]) setTimeout(() => wake.now(), at);
    assert.deepEqual(await turns({ interval: () => undefined, wake }, ['']), [5_000]);
  });

  it('ends with the first error if nobody takes errors', async () => {
    await assert.rejects(turns({ interval: 1 }, ['', 'broken', '']), /broken/);
  });

  it('reports an error once, and again after a success', async () => {
    const told: string[] = [];
    await turns({ interval: 1, onError: (error) => told.push(error) }, ['a', 'a', 'b', 'a', '', 'a']);
    assert.deepEqual(told, ['a', 'b', 'a']);
  });

  it('can overlook the first failures in a row', async () => {
    const told: string[] = [];
    const onError = (error: string, failures: number) => told.push(`${error} ${failures}`);
    await turns({ interval: 1, onError, reportFrom: 2 }, ['a', '', 'b', 'b', 'b', 'c']);
    assert.deepEqual(told, ['b 2', 'c 4']);
  });

  it('backs off while it fails', async () => {
    const schedule = { interval: 100, onError: () => undefined, backoff: { min: 10, max: 30 } };
    assert.deepEqual(await turns(schedule, ['a', 'a', 'a', '', 'a', '']), [100, 110, 130, 160, 260, 270]);
  });

  it('neither reports an error nor begins a turn after an abort', async () => {
    const stop = new AbortController();
    const schedule: Schedule = { interval: 1, first: 'at once', onError: (error) => assert.fail(error) };
    let count = 0;
    const turn = (): Promise<void> => {
      count += 1;
      stop.abort();
      return Promise.reject(new Error('interrupted'));
    };
    await periodically(schedule, stop.signal, turn);
    await periodically(schedule, stop.signal, turn);
    assert.equal(count, 1);
  });
});

describe('an attempt', () => {
  it('returns every error, and does not remember an expected one', async () => {
    const [problems, told] = [new LogOnce(), [] as boolean[]];
    const fail = (): Promise<void> => Promise.reject(new Error('no'));
    for (const isExpected of [true, false, false]) {
      const report = (): void => void told.push(isExpected);
      assert.equal(await problems.attempt('subject', fail, report, () => isExpected), 'no');
    }
    assert.deepEqual(told, [false]);
  });
});

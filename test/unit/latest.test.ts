import assert from 'node:assert/strict';
import { getEventListeners } from 'node:events';
import { describe, it } from 'node:test';
import { anyChanged, Latest } from '../../src/util/tasks/latest.js';
import { WakeUp } from '../../src/util/tasks/wake-up.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

const live = (): AbortSignal => new AbortController().signal;

/** The class `Latest` stores one value, and lets readers wait until this value changes. */
describe('Latest', () => {
  it('wakes every reader after a change, and each reader finds the newest value', async () => {
    const latest = new Latest(1);
    const readers = [latest.changed(undefined, live()), latest.changed(60_000, live())];
    latest.set(2);
    latest.set(3);
    assert.deepEqual(await Promise.all(readers), ['changed', 'changed']);
    assert.equal(latest.value, 3);
  });

  it('does not report a change that happened before the wait', async () => {
    const latest = new Latest(1);
    latest.set(2);
    assert.equal(await latest.changed(1, live()), 'timed-out');
  });

  it('stops waiting when the signal is aborted, and removes its listeners', async () => {
    const latest = new Latest(1);
    const controller = new AbortController();
    const waiting = latest.changed(undefined, controller.signal);
    controller.abort();
    assert.equal(await waiting, 'aborted');
    assert.equal(await latest.changed(undefined, controller.signal), 'aborted');

    const signal = live();
    const changed = latest.changed(60_000, signal);
    latest.set(2);
    await changed;
    assert.equal(getEventListeners(signal, 'abort').length, 0);
  });

  it('lets a reader wait again immediately after a change', async () => {
    const latest = new Latest(0);
    const seen: number[] = [];
    const reader = (async () => {
      while (seen.length < 3) {
        await latest.changed(undefined, live());
        seen.push(latest.value);
      }
    })();
    for (const value of [1, 2, 3]) {
      latest.set(value);
      await new Promise((resolve) => setImmediate(resolve));
    }
    await reader;
    assert.deepEqual(seen, [1, 2, 3]);
  });
});

describe('anyChanged', () => {
  it('returns as soon as one of the values changes, and leaves no listeners behind', async () => {
    const [one, other] = [new Latest(1), new Latest('a')];
    const controller = new AbortController();
    const { signal } = controller;
    for (const set of [() => one.set(2), () => other.set('b')]) {
      const waiting = anyChanged([one, other], signal);
      set();
      assert.equal(await waiting, 'changed');
      assert.equal(getEventListeners(signal, 'abort').length, 0);
    }
    const waiting = anyChanged([one, other], signal);
    controller.abort();
    assert.equal(await waiting, 'aborted');
    assert.equal(await anyChanged([one, other], signal), 'aborted');
  });
});

describe('WakeUp', () => {
  it('now() makes the next wait return at once, and clear() cancels this wake-up', async () => {
    const { signal } = new AbortController();
    const wakeUp = new WakeUp();
    const waits = [
      (): Promise<string> => wakeUp.wait(5, signal),
      (): Promise<string> => anyChanged([new Latest(1), wakeUp], signal, 5),
    ];
    for (const wait of waits) {
      wakeUp.now();
      assert.equal(await wait(), 'changed');
      assert.equal(await wait(), 'timed-out');
      wakeUp.now();
      wakeUp.clear();
      assert.equal(await wait(), 'timed-out');
    }
  });
});

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { untilIdle } from '../../src/util/time/idle.js';
import { eventually } from '../support/eventually.js';
import { blockFor, useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

/** Keeps the event loop busy for `turns` iterations of `ms` milliseconds each. */
function work(turns: number, ms: number): { readonly left: () => number } {
  let left = turns;
  const turn = (): void => {
    blockFor(ms);
    left -= 1;
    if (left > 0) setImmediate(turn);
  };
  setImmediate(turn);
  return { left: () => left };
}

describe('waiting until a process is idle', () => {
  it('ends when all other work is done', async () => {
    const other = work(5, 20);
    await untilIdle(60_000);
    assert.equal(other.left(), 0);
  });

  it('times out if the process stays busy', async () => {
    const other = work(30, 20);
    await untilIdle(60);
    assert.ok(other.left() > 0, 'the wait must end at its time limit, and not when all work is done');
    await eventually(() => other.left() === 0);
  });
});

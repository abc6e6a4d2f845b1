import assert from 'node:assert/strict';
import { it } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { allOrStale, StaleComparison } from '../../src/operations/import/stale.js';
import { untilAborted } from '../../src/util/time/deadline.js';

it('a stale comparison of one database ends the work on the others before the next attempt', async () => {
  const stale = new StaleComparison('a schema has changed');
  const ended: string[] = [];
  const result = await allOrStale(['shop', 'blog'], new AbortController().signal, async (name, signal) => {
    if (name === 'shop') throw stale;
    await untilAborted(signal);
    await nextTurn();
    ended.push(name);
    throw new Error('aborted');
  });
  assert.deepEqual([result, ended], [stale, ['blog']]);
});

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { periodically } from '../../src/util/tasks/periodically.js';
import { onBeat, untilBeat } from '../../src/util/time/beat.js';
import { monotonic } from '../../src/util/time/clock.js';
import { sleep } from '../../src/util/time/deadline.js';
import { blockFor, useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

it('rounds that begin apart soon wake the process together, although one of them hangs', async () => {
  const [signal, settled, wakes] = [AbortSignal.timeout(19_900), monotonic() + 10_000, new Set<number>()];
  const run = (interval: number, first: number, takes: number): Promise<void> =>
    periodically({ interval: onBeat(interval), first }, signal, () => {
      if (monotonic() >= settled) wakes.add(monotonic());
      return sleep(takes, signal);
    });
  await Promise.all([run(500, 130, 7), run(1_000, 870, 40), run(2_000, 333, 300), run(1_000, 20, Infinity)]);
  assert.equal(wakes.size, 20);
});

it('a pause is never longer than its interval, nor shorter than half of it', () => {
  for (let step = 0; step < 300; step += 1) {
    for (const interval of [0, 1, 500, 1_000, 5_000]) {
      const pause = untilBeat(interval);
      assert.ok(pause <= interval && pause >= interval / 2, `${pause} of ${interval}`);
    }
    blockFor(7);
  }
});

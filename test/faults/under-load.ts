import assert from 'node:assert/strict';
import { machineClock } from '../../bench/common/clock.js';
import type { Arena } from './arena.js';
import { Load } from './load.js';

/**
 * The longest that clients may have to wait, even after a failed switchover. This limit leaves time for the pause to
 * expire (`pause-expiry`, 25 s), and for a proxy to restart.
 */
export const expiryLimit = 40_000;

/**
 * Runs `work` while clients write to the cluster. Then asserts that all clients get answers again, that every
 * acknowledged row exists, and that there were never two primaries at once.
 */
export async function underLoad(arena: Arena, work: (load: Load) => Promise<void>): Promise<void> {
  const since = machineClock();
  arena.cases += 1;
  const load = await Load.start(arena.cluster, `under_load_${arena.cases}`);
  try {
    await work(load);
    await load.untilAllRun(expiryLimit);
    await load.stop();
    assert.deepEqual(await load.lost(), [], 'acknowledged writes are lost');
    assert.deepEqual(arena.violations(since), []);
  } finally {
    load.kill();
  }
}

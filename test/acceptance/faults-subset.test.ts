import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { Arena } from '../faults/arena.js';
import { handoverSubset, needsPacemaker, subset, type FaultCase } from '../faults/cases.js';
import { runCase } from '../faults/run-case.js';
import { seededShare } from '../support/share.js';
import { Cluster } from './cluster.js';

// Each case kills or freezes one process in one step of a switchover. This file and pacemaker-faults.test.ts together
// cover each process and each step in two consecutive seeds. `npm run test:faults` runs all combinations.

/** The simulation strikes pgcm's own processes too, but its etcd and PgBouncer are fakes. */
const isSimulated = ({ victim }: FaultCase): boolean => !/^(etcd|bouncer)-/.test(victim);
const native = subset.filter((one) => !needsPacemaker(one));
const cases = [
  ...seededShare(native.filter(isSimulated), 2),
  ...native.filter((one) => !isSimulated(one)),
  ...handoverSubset,
];

describe('a process is killed or frozen during a switchover', () => {
  let arena: Arena | undefined;
  before(async () => {
    arena = await Arena.in(await Cluster.up('t-faults'));
  });
  after(() => arena?.down());

  for (const one of cases) {
    it(one.name, async () => {
      // If the previous case failed, repair or replace the cluster, so that the damage does not affect this case.
      arena ??= await Arena.in(await Cluster.up('t-faults'));
      const { violations, evidence } = await runCase(arena, one);
      if (violations.length === 0) return;
      await arena.down();
      arena = undefined;
      assert.fail(`${violations.join('\n')}\n\n${evidence}`);
    });
  }
});

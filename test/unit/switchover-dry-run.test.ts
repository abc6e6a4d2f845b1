import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { describeDryRun, dryRun } from '../../src/switchover/dry-run.js';
import { switchoverSteps } from '../../src/switchover/switchover.js';
import { reportOf } from '../fakes/history.js';
import { never, run } from '../fakes/switchover-run.js';
import { FakeCluster } from '../fakes/switchover.js';

describe('a dry run', () => {
  it('lists the steps and the expected pause, and changes nothing', async () => {
    const cluster = new FakeCluster();
    await run(cluster);
    const before = cluster.deeds.length;
    const plan = await dryRun(cluster.context(), switchoverSteps, never);
    assert.equal(plan.status, 0, `the dry run must report no refusal: ${JSON.stringify(plan)}`);
    assert.deepEqual([plan.from, plan.to, plan.expected?.count], ['pg02', 'pg01', 2]);
    assert.equal(plan.steps.length, 9);
    assert.match(describeDryRun(plan), /4\. pause: .*app01.*\n.*Clients would wait about/s);
    const deeds = cluster.deeds.slice(before).map((deed) => deed.split(' ')[0]);
    assert.deepEqual([...new Set(deeds)].toSorted(), ['health', 'inspect']);
  });

  it('shows the maximum pause instead of an estimate if no switchover has succeeded yet', async () => {
    const cluster = new FakeCluster();
    cluster.earlier = [
      reportOf('rolled-back', { status: 4, steps: [{ name: 'pause', ms: 1, error: 'open' }] }),
    ];
    const plan = await dryRun(cluster.context(), switchoverSteps, never);
    assert.deepEqual([plan.status, plan.refusals, plan.steps.length, plan.expected], [0, [], 9, undefined]);
    assert.match(
      describeDryRun(plan),
      /Other findings:\n {2}notice: .* how long .*the wait is limited to 5s \(pause-expiry\)\n/,
    );
  });

  it('exits with status 3 if the failover would be refused', async () => {
    const cluster = new FakeCluster();
    cluster.illness.set('pg03', { part: 'postgres', healthy: false, message: 'it is down' });
    const plan = await dryRun(cluster.context(), switchoverSteps, never);
    assert.equal(plan.status, 3);
    assert.match(describeDryRun(plan), /would be refused:\n {2}forbids: pg03: postgres: it is down/);
  });
});

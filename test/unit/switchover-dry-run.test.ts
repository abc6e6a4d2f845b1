import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import type { UnloggedTables } from '../../src/domain/checks/checkup.js';
import { isLoss } from '../../src/domain/checks/finding.js';
import type { NodeApi } from '../../src/domain/cluster/node-api.js';
import { PgcmError } from '../../src/domain/errors.js';
import type { SwitchoverContext } from '../../src/operations/switchover/context.js';
import { describeDryRun, dryRun } from '../../src/operations/switchover/dry-run.js';
import { describeReport } from '../../src/operations/switchover/report.js';
import { runSwitchover, switchoverSteps } from '../../src/operations/switchover/switchover.js';
import { reportOf } from '../fakes/history.js';
import { assertHas, never, run } from '../fakes/switchover-run.js';
import { FakeCluster } from '../fakes/switchover.js';
import { useVirtualTime } from '../support/virtual-time.js';
import { pacemakerFinding } from '../../src/managers/pacemaker/explain/wording.js';
import { dataOf } from '../fakes/switchover-run.js';

useVirtualTime();

describe('a dry run', () => {
  it('lists the steps and the expected pause, and changes nothing', async () => {
    const cluster = new FakeCluster();
    // The history counts only switchovers whose pause took some time.
    cluster.faults.set('migrate', () => delay(10));
    await run(cluster);
    const before = cluster.deeds.length;
    const plan = await dryRun(cluster.context(), switchoverSteps, never);
    assert.equal(plan.status, 0, `the dry run must report no refusal: ${JSON.stringify(plan)}`);
    assert.deepEqual([plan.from, plan.to, plan.expected?.count], ['pg02', 'pg01', 2]);
    assert.equal(plan.steps.length, 12);
    assert.match(describeDryRun(plan), /5\. pause: .*app01.*\n.*Clients would wait about/s);
    const deeds = cluster.deeds.slice(before).map((deed) => deed.split(' ')[0]);
    assert.deepEqual([...new Set(deeds)].toSorted(), ['health', 'inspect']);
  });

  it('shows the maximum pause instead of an estimate if no switchover has succeeded yet', async () => {
    const cluster = new FakeCluster();
    cluster.earlier = [
      reportOf('rolled-back', { status: 4, steps: [{ name: 'pause', ms: 1, error: 'open' }] }),
    ];
    const plan = await dryRun(cluster.context(), switchoverSteps, never);
    assert.deepEqual([plan.status, plan.refusals, plan.steps.length, plan.expected], [0, [], 12, undefined]);
    assertHas(plan.findings, { code: 'pause-not-estimated', expiry: 5_000 });
    assert.ok(describeDryRun(plan).includes(`Other findings:\n  notice: ${plan.findings[0]?.text}\n`));
  });

  it('names accepted losses, and so does the switchover, which looks for them only once', async () => {
    const cluster = new FakeCluster();
    let searches = 0;
    const context = (): SwitchoverContext => {
      const made = cluster.context({ acceptsLoss: true });
      const unloggedTables = (): Promise<UnloggedTables> => {
        searches += 1;
        return Promise.resolve({ names: ['app.public.carts'], count: 1, skipped: [] });
      };
      for (const api of made.apis) api.unloggedTables = unloggedTables;
      return made;
    };
    const plan = await dryRun(context(), switchoverSteps, never);
    const report = await runSwitchover(context(), { signal: never, of: () => ({ name: '', status: 1 }) });
    assert.deepEqual([plan.status, report.status, searches], [0, 0, 2]);
    for (const [{ findings }, text] of [
      [plan, describeDryRun(plan)],
      [report, describeReport(report)],
    ] as const) {
      assertHas(findings, { code: 'loses-unlogged-rows', names: ['app.public.carts'] });
      assert.ok(text.includes(`notice: pg01: ${findings.find(isLoss)?.text}`), text);
    }
  });

  it('refuses a move that the cluster manager would not make, and goes on if it cannot be asked', async () => {
    const outcomes = async (forecastMove: NonNullable<NodeApi['forecastMove']>) => {
      const cluster = new FakeCluster();
      const context = (): SwitchoverContext => {
        const made = cluster.context();
        for (const api of made.apis) Object.assign(api, { forecastMove });
        return made;
      };
      const plan = await dryRun(context(), switchoverSteps, never);
      const report = await runSwitchover(context(), { signal: never, of: () => ({ name: '', status: 1 }) });
      return [
        plan.status,
        report.status,
        report.steps.some(({ name }) => name === 'pause'),
        ...[...plan.refusals, ...plan.findings].map((one) => [one.weight, dataOf(one)]),
      ];
    };
    const refused = await outcomes((member) =>
      Promise.resolve([pacemakerFinding('pacemaker-refuses-move', [], { target: member })]),
    );
    assert.deepEqual(refused.slice(0, 3), [3, 3, false]);
    assert.deepEqual(refused[3], ['forbids', { code: 'pacemaker-refuses-move', hosts: [], target: 'pg02' }]);
    const unasked = await outcomes(() =>
      Promise.reject(new PgcmError('invalid-answer', 'crm_simulate has failed')),
    );
    assert.deepEqual(unasked.slice(0, 3), [0, 0, true]);
    assert.deepEqual(unasked[3], [
      'notice',
      { code: 'move-not-forecast', hosts: ['pg01'], target: 'pg02', error: 'crm_simulate has failed' },
    ]);
  });

  it('exits with status 3 if the failover would be refused', async () => {
    const cluster = new FakeCluster();
    cluster.illness.set('pg03', { part: 'postgres', healthy: false, message: 'it is down' });
    const plan = await dryRun(cluster.context(), switchoverSteps, never);
    assert.equal(plan.status, 3);
    assertHas(plan.refusals, { code: 'node-postgres-unhealthy', hosts: ['pg03'], error: 'it is down' });
    assert.match(describeDryRun(plan), /would be refused:\n {2}forbids: pg03: /);
  });
});

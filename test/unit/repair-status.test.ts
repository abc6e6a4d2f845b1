import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { duringPromotion } from '../../src/checks/during-promotion.js';
import { isUpgradePause, plannedIn } from '../../src/checks/planned-work.js';
import { doingText, duringRepairs, isUnderRepair } from '../../src/checks/repairs.js';
import type { Finding } from '../../src/domain/checks/finding.js';
import { judge } from '../../src/domain/checks/verdict.js';
import { finding, notice, verdictOn } from '../support/made-up-findings.js';
import type { Coordination, MemberReport } from '../../src/domain/cluster/coordination.js';
import { operationOf } from '../support/operations.js';

const text = 'rewinding the data: 12 s so far';
const found = [
  finding('member-down', 'pg03', 'PostgreSQL on this member is stopped', 'see the log'),
  notice('replication-shut-out', 'pg03', 'no connection', 'check the firewalls'),
];

function statusOf(change: Partial<MemberReport>, more: readonly Finding[] = []) {
  const step = { text, advances: true };
  const report = { name: 'pg03', state: 'stopped', doing: 'repairing', step, ...change } as MemberReport;
  const reports = [report];
  const isPlanned = plannedIn({ reports });
  const judged = judge(duringRepairs([...found, ...more], reports, isPlanned), isPlanned);
  const { level, cause } = verdictOn([], { ...judged, repaired: isUnderRepair(report) ? ['pg03'] : [] });
  return { ...judged, level, cause, doing: doingText(report) };
}

describe('the status of a member that is being repaired', () => {
  it('has its step, no advice about firewalls, no raw error and no alert, but is not well', () => {
    const { findings, level, cause, doing } = statusOf({}, [finding('not-known', 'pg03', 'ENOENT')]);
    assert.deepEqual(
      findings.map(({ code, values, severity }) => [code, values['step'], severity]),
      [['member-being-repaired', { text, advances: true }, 'none']],
    );
    assert.deepEqual([level, cause?.code, cause?.hosts, doing], ['busy', 'work-repair', ['pg03'], text]);
  });

  it('alerts once the step stands still', () => {
    const { findings, level, doing } = statusOf({ step: { text, advances: false } });
    assert.deepEqual([findings[0]?.severity, level, doing], ['warning', 'problem', `repairing (${text})`]);
  });

  it('raises no alarm while the new copy of a rebuild starts', () => {
    const isPlanned = (phase: string): boolean =>
      plannedIn({ operations: [operationOf('rebuild', { phase, spared: 'pg03' })] })(
        finding('member-down', 'pg03', ''),
      );
    assert.deepEqual([isPlanned('spare'), isPlanned('start')], [false, true]);
  });

  it('hides no other problem', () => {
    assert.equal(statusOf({}, [finding('member-down', 'pg02')]).level, 'problem');
    assert.equal(statusOf({}, [finding('disk-fault', 'pg03')]).level, 'problem');
    assert.equal(statusOf({ state: 'standby' }).level, 'problem');
  });
});

describe('the status in a failover', () => {
  it('advises waiting for the promotion before anything else that a promotion cures', () => {
    const all = [
      finding('clients-held', 'app1', '', 'start a primary'),
      finding('no-answer', 'pg02', '', 'boot it'),
    ];
    assert.deepEqual(duringPromotion(all, undefined), all);
    const [held, lost] = duringPromotion(all, 'pg01');
    const { code, hosts, values } = held?.circumstance ?? assert.fail();
    assert.deepEqual([code, hosts, values['usual'], lost], ['under-promotion', ['pg01'], all[0], all[1]]);
  });
});

describe('the status in a major upgrade', () => {
  function dataIn(phase: string, more: readonly Finding[] = []): string {
    const known = {
      operations: [{ kind: 'upgrade', phase, orders: [], steps: [] }],
    } as unknown as Coordination;
    const all = [finding('nobody-entitled', '', ''), finding('no-primary', '', ''), ...more];
    const situation = { ...judge(all, plannedIn(known)), members: [], isUpgradePause: isUpgradePause(known) };
    return verdictOn([], situation).data.code;
  }

  it('sees no risk in the pause alone', () => {
    for (const phase of ['pause', 'convert', 'start']) assert.equal(dataIn(phase), 'data-with-job');
  });

  it('sees none in a problem that has nothing to do with the data', () => {
    assert.equal(dataIn('start', [finding('not-checked', 'pg01', '')]), 'data-with-job');
  });

  it('sees a risk before the pause, or if there is another cause', () => {
    assert.equal(dataIn('rehearse'), 'data-incomplete');
    assert.equal(dataIn('convert', [finding('bad-page', 'pg01', '')]), 'data-at-risk');
  });
});

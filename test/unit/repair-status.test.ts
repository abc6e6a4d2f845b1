import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { firstAnswers } from '../../src/checks/answers.js';
import { duringPromotion } from '../../src/checks/during-promotion.js';
import { isUpgradePause, plannedIn } from '../../src/checks/planned-work.js';
import { busyWith, doingText, duringRepairs, isUnderRepair } from '../../src/checks/repairs.js';
import type { ClusterStatus } from '../../src/checks/status.js';
import { finding, notice, type Finding } from '../../src/domain/checks/finding.js';
import { isWell, judge } from '../../src/domain/checks/verdict.js';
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
  const doing = [{ member: 'pg03', text: doingText(report), isRepaired: isUnderRepair(report) }];
  return { ...judge(duringRepairs([...found, ...more], reports), plannedIn({ reports })), doing };
}

describe('the status of a member that is being repaired', () => {
  it('has its step, no advice about firewalls and no alert, but is not well', () => {
    const status = statusOf({});
    assert.deepEqual(
      status.findings.map((one) => [one.text, one.severity]),
      [[`pgcm is bringing this member back: ${text}`, 'none']],
    );
    assert.deepEqual([busyWith(status), isWell(status)], ['pgcm is bringing back pg03', false]);
    assert.equal(status.doing[0]?.text, `repairing (${text})`);
  });

  it('alerts once the step stands still', () => {
    const status = statusOf({ step: { text, advances: false } });
    assert.deepEqual([status.findings[0]?.severity, busyWith(status)], ['warning', undefined]);
  });

  it('raises no alarm while the new copy of a rebuild starts', () => {
    const isPlanned = (phase: string): boolean =>
      plannedIn({ operations: [operationOf('rebuild', { phase, spared: 'pg03' })] })(
        finding('member-down', 'pg03', ''),
      );
    assert.deepEqual([isPlanned('spare'), isPlanned('start')], [false, true]);
  });

  it('hides no other problem', () => {
    assert.equal(busyWith(statusOf({}, [finding('member-down', 'pg02', '')])), undefined);
    assert.equal(busyWith(statusOf({}, [finding('disk-fault', 'pg03', '')])), undefined);
    assert.equal(busyWith(statusOf({ state: 'standby' })), undefined);
  });
});

describe('the status in a failover', () => {
  it('advises waiting for the promotion before anything else that a promotion cures', () => {
    const all = [
      finding('clients-held', 'app1', '', 'start a primary'),
      finding('no-answer', 'pg02', '', 'boot it'),
    ];
    assert.deepEqual(duringPromotion(all, undefined), all);
    const [held, lost] = duringPromotion(all, 'pg01').map(({ wayOut }) => wayOut);
    assert.match(held ?? '', /^wait .* pg01 is being promoted.*: start a primary$/);
    assert.equal(lost, 'boot it');
  });
});

describe('the status in a major upgrade', () => {
  function dataIn(phase: string, more: readonly Finding[] = []): string {
    const known = {
      operations: [{ kind: 'upgrade', phase, orders: [], steps: [] }],
    } as unknown as Coordination;
    const all = [finding('nobody-entitled', '', ''), finding('no-primary', '', ''), ...more];
    return firstAnswers({
      ...judge(all, plannedIn(known)),
      members: [],
      isUpgradePause: isUpgradePause(known),
    } as unknown as ClusterStatus).data;
  }

  it('sees no risk in the pause alone', () => {
    for (const phase of ['pause', 'convert', 'start']) assert.doesNotMatch(dataIn(phase), /at risk/);
  });

  it('sees none in a problem that has nothing to do with the data', () => {
    assert.doesNotMatch(dataIn('start', [finding('not-checked', 'pg01', '')]), /at risk/);
  });

  it('sees a risk before the pause, or if there is another cause', () => {
    assert.match(dataIn('rehearse'), /at risk/);
    assert.match(dataIn('convert', [finding('bad-page', 'pg01', '')]), /at risk/);
  });
});

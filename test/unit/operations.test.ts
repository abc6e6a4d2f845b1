import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { watchOperation } from '../../src/cli/operations/watch.js';
import type { Operation, Outcome } from '../../src/domain/operations/operation.js';
import { EMPTY_SPEC, withMember } from '../../src/domain/operations/spec.js';
import { ended } from '../../src/domain/problems/operations/outcomes.js';
import { ofRestart } from '../../src/domain/problems/operations/restart.js';
import { foreign, type Problem } from '../../src/domain/problems/problem.js';
import { SimulatedCluster } from '../fakes/operated-cluster.js';
import { AFTER_MOVE } from '../../src/domain/operations/progress.js';
import { operationOf } from '../support/operations.js';

const proposal = (settings: Record<string, string>) => ({ ...EMPTY_SPEC, settings });

/** The code and the hosts of an outcome. */
const coded = ({ problem }: Outcome) => [problem?.code, ...(problem?.hosts ?? [])].join(' ');
const causeOf = ({ problem }: Outcome) => problem?.values['why'] as Problem;

describe('the planner of operations', () => {
  it('restarts the standby that matters least first, and never one that commits wait for', () => {
    const cluster = new SimulatedCluster();
    assert.equal(cluster.run({ kind: 'restart' }).result, 'done');
    assert.deepEqual(cluster.actions, ['restart c', 'restart b', 'switchover c']);
    assert.deepEqual(cluster.harms, []);
  });

  it('tries a setting on the standbys before the primary, and takes it back if that fails', () => {
    const cluster = new SimulatedCluster();
    cluster.failsOn = 'c';
    const outcome = cluster.run({ kind: 'configure', proposal: proposal({ work_mem: '8MB' }) });
    assert.deepEqual([outcome.result, cluster.spec.settings, cluster.everUsed('a')], ['undone', {}, []]);
    assert.equal(coded(outcome), 'change-undone c');
    assert.deepEqual(causeOf(outcome).values['errors'], [
      ended('order-failed', 'c', { why: foreign('it has failed') }),
    ]);
  });

  it('names an error once, if all members have it', () => {
    const cluster = new SimulatedCluster();
    for (const name of ['a', 'b', 'c']) cluster.unrelated.set(name, { problem: '404' });
    const { values } = causeOf(cluster.run({ kind: 'reload' }));
    assert.deepEqual(values['errors'], [ended('order-failed', ['b', 'c'], { why: foreign('404') })]);
  });

  it('refuses a proposal for a spec that has changed meanwhile', () => {
    const cluster = new SimulatedCluster();
    cluster.spec = { ...EMPTY_SPEC, revision: 1 };
    assert.equal(
      cluster.run({ kind: 'configure', proposal: proposal({ work_mem: '8MB' }) }).result,
      'refused',
    );
  });

  it('refuses what would block commits, or leave no primary, unless it is forced', () => {
    const alone = (): SimulatedCluster => {
      const cluster = new SimulatedCluster(['a', 'b']);
      cluster.spec = { ...EMPTY_SPEC, syncMode: 'strict' };
      return cluster;
    };
    for (const request of [
      { kind: 'rebuild', members: ['b'] },
      { kind: 'maintain', members: ['b'], flags: ['on'] },
      { kind: 'maintain', members: ['a'], flags: ['on'] },
      { kind: 'configure', proposal: withMember(alone().spec, 'b', { priority: 0 }) },
    ]) {
      const expected = request.members
        ? `last-strict-standby ${request.members.join()}`
        : 'change-blocks-commits';
      assert.equal(coded(alone().run(request)), expected);
      assert.equal(
        alone().run({ ...request, flags: [...(request.flags ?? []), 'force'] }).result,
        'done',
        request.kind,
      );
    }
    assert.equal(coded(new SimulatedCluster(['a']).run({ kind: 'restart' })), 'restart-lacks-successor a');
    assert.equal(new SimulatedCluster(['a']).run({ kind: 'restart', flags: ['force'] }).result, 'done');
  });

  it('repeats a switchover that was refused, but not for ever, and not one that has paused clients', () => {
    const after = (...endings: string[]) => {
      const failures = endings.map((ending) => ({ ending, failure: 'check: whatever the text says' }));
      return Object.assign(new SimulatedCluster(), { failures }).run({ kind: 'restart' }).result;
    };
    assert.equal(after('refused', 'refused'), 'done');
    assert.equal(after('refused', 'refused', 'refused'), 'stopped');
    assert.equal(after('failed'), 'stopped');
  });

  it('does not wait for the stream of a member that a failover has promoted', () => {
    for (const [request, member, outcome] of [
      [{ kind: 'rebuild', members: ['b'] }, 'b', 'rebuilt-and-promoted b'],
      [{ kind: 'maintain', members: ['a'], flags: ['on'] }, 'a', 'maintenance-begun a'],
      [{ kind: 'restart', members: ['c'] }, 'c', 'restart-complete c'],
    ] as const) {
      const cluster = Object.assign(new SimulatedCluster(), { promotedOnReturn: member });
      assert.equal(coded(cluster.run(request)), outcome);
      assert.deepEqual([cluster.promotedOnReturn, cluster.harms], ['', []]);
      assert.ok(cluster.turns < 30, `${request.kind} took ${cluster.turns} turns`);
    }
  });

  it('does not begin an operation long after its time', () => {
    const cluster = new SimulatedCluster();
    cluster.late = 3_600_000;
    assert.equal(cluster.run({ kind: 'restart' }).result, 'refused');
    assert.deepEqual(cluster.actions, []);
  });

  const requests = [
    { kind: 'restart' },
    { kind: 'reload' },
    { kind: 'switchover' },
    { kind: 'rebuild', members: ['b'] },
    { kind: 'maintain', members: ['a'], flags: ['on'] },
    { kind: 'maintain', members: ['b'], flags: ['on'] },
    { kind: 'configure', proposal: proposal({ max_connections: '200' }), flags: ['restart'] },
    { kind: 'configure', proposal: proposal({ max_connections: '50' }), flags: ['restart'] },
  ];

  it('changes nothing in a dry run', () => {
    for (const request of requests) {
      const cluster = new SimulatedCluster();
      assert.equal(cluster.run({ ...request, flags: [...(request.flags ?? []), 'dry-run'] }).result, 'done');
      assert.deepEqual([cluster.actions, cluster.spec], [[], EMPTY_SPEC]);
    }
  });

  it('ends in the same way whether a host has failed long before the request, or just before it', () => {
    const forced = requests.map((request) => ({ ...request, flags: [...(request.flags ?? []), 'force'] }));
    for (const request of [...requests, ...forced]) {
      for (const host of ['a', 'b', 'c']) {
        const [longBefore, justBefore] = [0, 5].map((lease) => {
          const cluster = new SimulatedCluster();
          cluster.switchOff(host, { lease });
          return [cluster.run(request), cluster.actions, cluster.spec];
        });
        assert.deepEqual(justBefore, longBefore, `without ${host}: ${JSON.stringify(request)}`);
      }
    }
  });

  it('leaves out no member whose pgcm only restarts, or is up and does not answer', () => {
    const reload = (absence: { turns?: number; lease: number }) => {
      const cluster = new SimulatedCluster();
      cluster.switchOff('c', absence);
      return coded(cluster.run({ kind: 'reload', flags: ['force'] }));
    };
    assert.equal(reload({ turns: 50, lease: 5 }), 'reloaded a b c');
    assert.equal(reload({ lease: Infinity }), 'waited-in-vain c');
  });

  for (const request of requests) {
    const name = `${request.kind} ${JSON.stringify(request.members ?? request.proposal?.settings ?? '')}`;

    it(`${name}: ends, and harms nobody, whichever host fails at whichever moment`, () => {
      const whole = new SimulatedCluster();
      assert.equal(whole.run(request).result, 'done');
      const limit = Number(request.proposal?.settings['max_connections'] ?? 100);
      assert.deepEqual(whole.limits, [limit, limit, limit]);
      for (let turn = 0; turn <= whole.turns; turn += 1) {
        for (const host of ['a', 'b', 'c']) {
          const cluster = new SimulatedCluster();
          const { result, message, problem } = cluster.run(request, { turn, host });
          const what = `${host} fails at turn ${turn}: ${result}: ${message}`;
          assert.deepEqual(cluster.harms, [], what);
          // A failover can undo a lower limit, which then takes another switchover.
          const most = limit < 100 ? 2 : 1;
          assert.ok(cluster.actions.filter((one) => one.startsWith('switchover')).length <= most, what);
          // Only an operation whose own member has become the primary may fail to finish, or be refused its restart.
          if (result !== 'done' && result !== 'refused')
            assert.match(
              problem?.code ?? message,
              /has become the primary|member-promoted$|^stored-without-restart$/,
              what,
            );
          if (result === 'done') assert.deepEqual(cluster.limits, [limit, limit, limit], what);
        }
      }
    });
  }
});

describe('an operation does only what was asked, and says what has happened', () => {
  const settings = { kind: 'configure', flags: ['restart'] };

  it('restarts nothing for a setting or an update that is not its own', () => {
    const backup = { isOn: true, repository: 'r', keep: '2' } as NonNullable<typeof EMPTY_SPEC.backup>;
    for (const request of [
      { ...settings, proposal: proposal({ work_mem: '8MB' }) },
      { ...settings, kind: 'backup-setup', proposal: { ...EMPTY_SPEC, backup } },
    ]) {
      const cluster = new SimulatedCluster();
      cluster.unrelated.set('a', { pending: ['shared_buffers'] });
      const { result, problem } = cluster.run(request);
      assert.deepEqual([result, cluster.actions], ['done', []]);
      assert.deepEqual(problem?.values['pending'], ['shared_buffers']);
    }
    const cluster = new SimulatedCluster();
    cluster.unrelated.set('a', { pending: ['shared_buffers'], isOldProgram: true });
    cluster.run({
      ...settings,
      proposal: withMember(EMPTY_SPEC, 'c', { settings: { max_connections: '200' } }),
    });
    assert.deepEqual(cluster.actions, ['restart c']);
  });

  it('is not done if its switchover has failed after the move', () => {
    for (const request of [
      { kind: 'maintain', members: ['a'], flags: ['on'] },
      { kind: 'restart' },
      { kind: 'switchover' },
    ]) {
      const cluster = Object.assign(new SimulatedCluster(), {
        failures: [{ ending: 'failed-after-move', failure: `${AFTER_MOVE}no rejoin` }],
      });
      const outcome = cluster.run(request);
      assert.deepEqual([outcome.result, cluster.spec], ['stopped', EMPTY_SPEC]);
      assert.equal(coded(outcome), `failed-after-move ${cluster.primary}`);
      assert.equal(causeOf(outcome).text, `${AFTER_MOVE}no rejoin`);
    }
  });

  it('restarts no standby if the switchover at the end would be refused', () => {
    const cluster = new SimulatedCluster();
    cluster.switchOff('c');
    cluster.refusals = [{ subject: 'c', text: 'c does not answer' }];
    const outcome = cluster.run({ kind: 'restart', flags: ['force'] });
    assert.deepEqual([outcome.result, cluster.actions], ['refused', []]);
    assert.deepEqual([coded(outcome), causeOf(outcome).text], ['move-would-be-refused', 'c does not answer']);
  });

  it('does not stop a member whose files have an error', () => {
    for (const flags of [[], ['dry-run']]) {
      const cluster = new SimulatedCluster();
      cluster.unrelated.set('b', { obstacle: 'line 3: "nope" is missing' });
      const { result, problem } = cluster.run({ kind: 'restart', flags });
      assert.deepEqual([result, cluster.actions], ['refused', []]);
      const found = [{ name: 'b', error: foreign('line 3: "nope" is missing') }];
      assert.deepEqual(problem, ofRestart('restart-would-break', 'b', { found }));
      assert.equal(cluster.run({ kind: 'restart', members: ['c'] }).result, 'done');
    }
  });

  it('restarts no other member after one that comes back unable to take over', () => {
    const spoilt = 'c: a cannot open a new replication connection';
    const cluster = Object.assign(new SimulatedCluster(), { spoilt });
    const { result, problem } = cluster.run({ kind: 'restart' });
    assert.deepEqual([result, cluster.actions], ['stopped', ['restart c']]);
    assert.deepEqual(problem, ofRestart('restarted-unfit', 'c', { why: foreign(spoilt) }));
    const forced = Object.assign(new SimulatedCluster(), { spoilt });
    assert.equal(forced.run({ kind: 'restart', flags: ['force'] }).result, 'done');
  });

  it('still restarts a standby whose problem the restart may cure', () => {
    const cluster = Object.assign(new SimulatedCluster(), { refusals: [{ subject: 'b', text: 'unfit' }] });
    assert.equal(cluster.run({ kind: 'restart' }).result, 'done');
  });

  it('does not claim that nothing is changed if only the restart is refused', () => {
    const request = { ...settings, proposal: proposal({ max_connections: '200' }) };
    const outcome = new SimulatedCluster(['a']).run(request);
    assert.deepEqual([outcome.result, outcome.problem?.code], ['stopped', 'stored-without-restart']);
    assert.equal(outcome.problem?.values['revision'], 1);
    assert.deepEqual(causeOf(outcome).text, new SimulatedCluster(['a']).run({ kind: 'restart' }).message);
  });

  it('ends a dry run that is in the way of a real operation', () => {
    const rival = { summary: 'restart', by: 'root@a' } as Operation;
    const cluster = Object.assign(new SimulatedCluster(), { rival });
    assert.equal(cluster.run({ kind: 'upgrade', flags: ['dry-run'] }).result, 'cancelled');
  });
});

describe('pgcm restart --pending after an update', () => {
  const pending = { kind: 'restart', flags: ['pending', 'hosts'] };
  function updated(problems: Record<string, string> = {}): SimulatedCluster {
    const cluster = new SimulatedCluster();
    cluster.hosts = ['a', 'app', 'b', 'c'].map((name) => ({
      ...{ name, certificates: [], stage: '', keys: [], problem: problems[name] ?? '' },
      old: name === 'b' ? [] : ['pgbouncer'],
    }));
    return cluster;
  }

  it('restarts the services of each host that has old code, one host at a time', () => {
    const cluster = updated();
    assert.equal(cluster.run(pending).result, 'done');
    assert.deepEqual([cluster.actions, cluster.harms], [['services a', 'services app', 'services c'], []]);
  });

  it('goes on after a host that fails or is off, and names both', () => {
    const cluster = updated({ a: 'no majority', app: 'silent' });
    const outcome = cluster.run(pending);
    assert.deepEqual([outcome.result, cluster.actions], ['stopped', ['services a', 'services c']]);
    assert.match(causeOf(outcome).text, /^no majority\. app has not answered/);
  });

  it('says in a dry run that clients are disconnected', () => {
    const cluster = updated();
    const { problem } = cluster.run({ ...pending, flags: [...pending.flags, 'dry-run'] });
    assert.ok(ofRestart.is(problem, 'restart-planned'));
    assert.ok(problem.values.hosts?.some(({ name, old }) => name === 'a' && old.includes('pgbouncer')));
    assert.deepEqual(cluster.actions, []);
  });

  it('leaves out hosts that were not named or are in maintenance, and all of them after a change of a setting', () => {
    const [named, resting, setting] = [updated(), updated(), updated()];
    named.run({ ...pending, members: ['c'] });
    resting.spec = withMember(EMPTY_SPEC, 'c', { maintenance: true });
    resting.run(pending);
    setting.run({ kind: 'restart', flags: ['pending'] });
    assert.deepEqual(
      [named.actions, resting.actions, setting.actions],
      [['services c'], ['services a', 'services app'], []],
    );
  });
});

it('a step is shown with a capital letter, unless it begins with a name', async () => {
  const steps = ['every member works', 'db is back', 'shop gets settings', 'pgcm waits', 'pg_upgrade runs'];
  const operation = { ...operationOf('reload'), steps, outcome: { result: 'done', message: '' } } as const;
  const imported = { databases: [{ name: 'shop' }] };
  const known = { operations: [operation], members: [{ name: 'db' }], reports: [], imported };
  let shown = '';
  const stdout = { isTerminal: false, write: (text: string) => void (shown += text[0]) };
  await watchOperation(
    operation,
    {
      follow(tell) {
        tell(known as never);
        return Promise.resolve();
      },
    },
    { config: { json: false }, stdout, stderr: stdout, signal: AbortSignal.timeout(10_000) },
  );
  assert.equal(shown, 'Edspp');
});

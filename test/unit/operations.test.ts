import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { EMPTY_SPEC, withMember } from '../../src/domain/spec.js';
import { SimulatedCluster } from '../fakes/operated-cluster.js';

const proposal = (settings: Record<string, string>) => ({ ...EMPTY_SPEC, settings });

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
    const { result, message } = cluster.run({ kind: 'configure', proposal: proposal({ work_mem: '8MB' }) });
    assert.deepEqual([result, cluster.spec.settings, cluster.everUsed('a')], ['undone', {}, []]);
    assert.match(message, /^c: it has failed/);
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
      { kind: 'maintain', members: ['b'] },
      { kind: 'maintain', members: ['a'] },
      { kind: 'configure', proposal: withMember(alone().spec, 'b', { priority: 0 }) },
    ]) {
      assert.match(alone().run(request).message, /all commits would wait/, request.kind);
      assert.equal(alone().run({ ...request, flags: ['force'] }).result, 'done', request.kind);
    }
    assert.match(new SimulatedCluster(['a']).run({ kind: 'restart' }).message, /no standby can take over/);
    assert.equal(new SimulatedCluster(['a']).run({ kind: 'restart', flags: ['force'] }).result, 'done');
  });

  it('repeats a switchover that was refused, but not for ever, and not one that has paused clients', () => {
    const after = (...failures: string[]) =>
      Object.assign(new SimulatedCluster(), { failures }).run({ kind: 'restart' }).result;
    assert.equal(after('check: pgcm on a is down', 'lock: another switchover runs'), 'done');
    assert.equal(after('check: broken', 'check: broken', 'check: broken'), 'stopped');
    assert.equal(after('pause: a transaction is too long'), 'stopped');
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
    { kind: 'maintain', members: ['a'] },
    { kind: 'maintain', members: ['b'] },
    { kind: 'configure', proposal: proposal({ max_connections: '200' }), flags: ['restart'] },
    { kind: 'configure', proposal: proposal({ max_connections: '50' }), flags: ['restart'] },
  ];

  it('changes nothing in a dry run', () => {
    // `pgcm failover` makes its dry run itself.
    for (const request of requests.filter(({ kind }) => kind !== 'switchover')) {
      const cluster = new SimulatedCluster();
      assert.equal(cluster.run({ ...request, flags: ['dry-run'] }).result, 'done');
      assert.deepEqual([cluster.actions, cluster.spec], [[], EMPTY_SPEC]);
    }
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
          const { result, message } = cluster.run(request, { turn, host });
          const what = `${host} fails at turn ${turn}: ${result}: ${message}`;
          assert.deepEqual(cluster.harms, [], what);
          // A failover can undo a lower limit, which then takes another switchover.
          const most = limit < 100 ? 2 : 1;
          assert.ok(cluster.actions.filter((one) => one.startsWith('switchover')).length <= most, what);
          // Only an operation whose own member has become the primary may fail to finish.
          if (result !== 'done' && result !== 'refused')
            assert.match(message, /has become the primary/, what);
          if (result === 'done') assert.deepEqual(cluster.limits, [limit, limit, limit], what);
        }
      }
    });
  }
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
    const { result, message } = cluster.run(pending);
    assert.deepEqual([result, cluster.actions], ['stopped', ['services a', 'services c']]);
    assert.match(message, /^no majority\. app has not answered/);
  });

  it('says in a dry run that clients are disconnected', () => {
    const cluster = updated();
    assert.match(
      cluster.run({ ...pending, flags: [...pending.flags, 'dry-run'] }).message,
      /restart pgbouncer on a\. .* must reconnect once/,
    );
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

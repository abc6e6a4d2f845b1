import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import type { TopologyMember } from '../../src/domain/cluster/topology.js';
import { PgcmError } from '../../src/domain/errors.js';
import { events } from '../../src/domain/events.js';
import { describeReport } from '../../src/operations/switchover/report.js';
import {
  assertHas,
  assertRefused,
  errorsOf,
  leftovers,
  nothing,
  order,
  run,
} from '../fakes/switchover-run.js';
import { fail, FakeCluster } from '../fakes/switchover.js';
import { useVirtualTime } from '../support/virtual-time.js';
import { Statement } from '../../src/domain/checks/statements.js';

useVirtualTime();

describe('a switchover with problems', () => {
  const blocker = {
    pid: 4711,
    user: 'app',
    database: 'shop',
    application: '',
    address: '',
    age: 60_000,
    state: 'idle in transaction',
    query: new Statement('SELECT 1'),
  };

  it('is refused if a transaction has been open too long, unless --terminate-blockers or --force is set', async () => {
    const cluster = new FakeCluster();
    cluster.transactions = [blocker];
    const refused = await run(cluster);
    assert.equal(refused.status, 3);
    assertRefused(refused, { code: 'blocker-too-old', pid: 4711, user: 'app' });
    assert.equal((await run(cluster, cluster.context({ force: true }))).status, 0);
    const other = new FakeCluster();
    other.transactions = [blocker];
    assert.equal((await run(other, other.context({ terminateBlockers: 30_000 }))).status, 0);
    assert.ok(order(other).indexOf('terminate') < order(other).indexOf('pause'));
  });

  it('prints each reason for a refusal once, and says whether --force would override them all', async () => {
    const cluster = new FakeCluster();
    cluster.transactions = [blocker, { ...blocker, pid: 4712 }];
    const report = await run(cluster);
    assert.deepEqual([report.code, report.refusedBy], ['switchover-refused', [0, 1]]);
    const text = describeReport(report);
    assert.match(text, /^refused \(exit status 3\): see the reasons below\n/);
    assert.equal(text.split('pg01: ').length, 3, text);
    assert.match(text, /\nTo move the primary anyway, use --force\.\n$/);
  });

  it('prints why the clean-up after a refusal has failed', async () => {
    const cluster = new FakeCluster();
    cluster.transactions = [blocker];
    const refused = await run(cluster);
    const text = describeReport({ ...refused, outcome: 'cleanup-left', message: 'the lock is still held' });
    assert.match(text, /the lock is still held/);
  });

  it('runs without --force even if there is no history to estimate the pause from, and prints the time limit of the pause', async () => {
    const cluster = new FakeCluster();
    cluster.earlier = [];
    // The history counts only switchovers whose pause took some time.
    cluster.faults.set('migrate', () => delay(10));
    const first = await run(cluster);
    assert.equal(first.status, 0, first.message);
    assertHas(first.findings, { code: 'pause-not-estimated', expiry: 5_000 });
    assert.ok(describeReport(first).includes(`\n  notice: ${first.findings[0]?.text}`));
    assert.equal(cluster.log.of(events.checkFinding)[0]?.msg, first.findings[0]?.text);

    cluster.onMove = () => cluster.promote('pg01');
    const second = await run(cluster);
    assert.equal(second.status, 0, second.message);
    assert.deepEqual(
      second.findings.filter(({ kind }) => kind === 'no-history'),
      [],
    );
  });

  it('says in the log and in the report what --force has overridden', async () => {
    const cluster = new FakeCluster();
    cluster.transactions = [blocker];
    const forced = await run(cluster, cluster.context({ force: true }));
    assert.match(describeReport(forced), /\n {2}overridden by --force: pg01: /);
    assertHas(forced.findings, { code: 'blocker-too-old', pid: 4711 });
    const logged = cluster.log.of(events.checkFinding).map(({ msg }) => msg);
    assert.match(logged.join('\n'), /overridden by --force: pg01: /);
  });

  describe('shortly after the primary has changed', () => {
    /** While `isActive()` returns true, applies `changes` to the reported state of every standby. */
    const standbys = (
      cluster: FakeCluster,
      changes: Partial<TopologyMember>,
      isActive: () => boolean,
    ): void =>
      void cluster.inspections.set('pg01', ({ manager, ...found }) => {
        if (manager === undefined || !isActive()) return { ...found, manager };
        const members = manager.topology.members.map((one) =>
          one.role === 'standby' ? { ...one, ...changes } : one,
        );
        return { ...found, manager: { ...manager, topology: { ...manager.topology, members } } };
      });

    for (const to of [undefined, 'pg02']) {
      it(`waits until ${to ?? 'a standby'} may be promoted, and pauses clients only after that`, async () => {
        const cluster = new FakeCluster();
        let looks = 0;
        standbys(cluster, { syncState: 'async' }, () => (looks += 1) <= 2);
        const outcome = await run(cluster, cluster.context({ to }));
        assert.equal(outcome.status, 0, outcome.message);
        assert.match(
          cluster.log
            .of(events.checkWaiting)
            .map(({ msg }) => msg)
            .join(),
          /pg02: /,
        );
        assert.ok(cluster.deeds.indexOf('pause app01') > cluster.deeds.lastIndexOf('lock'));
      });
    }

    it('says how long it waited before refusing', async () => {
      const cluster = new FakeCluster();
      standbys(cluster, { role: 'stopped' }, () => true);
      const outcome = await run(cluster);
      assert.equal(outcome.status, 3, outcome.message);
      assertRefused(outcome, {
        code: 'target-wrong-role',
        hosts: ['pg02'],
        role: 'stopped',
        waited: /^5\d00$/,
      });
      assert.deepEqual([cluster.paused.size, cluster.locked], [0, false]);
    });

    it('does not wait for a member that does not exist', async () => {
      const outcome = await run(new FakeCluster(), new FakeCluster().context({ to: 'pg09' }));
      assert.equal(outcome.status, 3, outcome.message);
      assert.ok(
        outcome.elapsed === 0,
        `the switchover must not wait for a member that does not exist, but took ${outcome.elapsed} ms`,
      );
    });
  });

  it('refuses if another switchover has moved the primary while this switchover waited for the lock', async () => {
    const cluster = new FakeCluster();
    cluster.faults.set('lock', () => {
      cluster.promote('pg02');
      return Promise.resolve();
    });
    // Right after the other switchover, the proxies may still point to the old primary. --force keeps the checks from
    // refusing for that reason.
    const outcome = await run(cluster, cluster.context({ force: true }));
    assert.equal(outcome.status, 3, outcome.message);
    assert.match(errorsOf(outcome), /the primary changed from pg01 to pg02/);
    assert.deepEqual(leftovers(cluster), nothing);
  });

  it('continues if pgcm may not run a checkpoint', async () => {
    const cluster = new FakeCluster();
    cluster.faults.set('checkpoint', fail('refused', 'the role is not allowed to run CHECKPOINT'));
    const outcome = await run(cluster);
    assert.equal(outcome.status, 0, outcome.message);
    assert.equal(cluster.log.of(events.checkpointError).length, 1);
  });

  it('stops if a node answers that this switchover has lost the failover lock', async () => {
    const cluster = new FakeCluster();
    cluster.faults.set('checkpoint', fail('lock-lost', 'another switchover holds the failover lock'));
    const outcome = await run(cluster);
    assert.equal(outcome.status, 4, outcome.message);
    assert.ok(!order(cluster).includes('pause'));
  });

  for (const request of ['checkpoint', 'pause pg02', 'resume pg02', 'rejoin']) {
    it(`retries the request '${request}' while pgcm supervise restarts`, async () => {
      const cluster = new FakeCluster();
      let attempts = 0;
      cluster.faults.set(request, () => {
        attempts += 1;
        return attempts < 4
          ? Promise.reject(new PgcmError('unavailable', 'connection refused'))
          : Promise.resolve();
      });
      assert.equal((await run(cluster)).status, 0);
      assert.ok(attempts >= 4, `the request was sent only ${attempts} times`);
    });
  }

  it('resumes all clients if the pause fails on one host while it is still in progress on another host', async () => {
    const cluster = new FakeCluster();
    cluster.faults.set('pause pg01', fail('refused', 'PgBouncer has refused'));
    cluster.faults.set('pause pg02', () => delay(20));
    assert.equal((await run(cluster)).status, 4);
    assert.deepEqual(leftovers(cluster), nothing);
  });

  it('prints the commands to run if the old primary cannot rejoin by itself', async () => {
    const cluster = new FakeCluster();
    cluster.rejoined = { kind: 'refused', why: 'it has diverged', commands: ['pg_rewind x', 'start y'] };
    const outcome = await run(cluster);
    assert.equal(outcome.status, 6);
    assert.match(errorsOf(outcome), /rejoin: pg01 .*it has diverged; run: pg_rewind x && start y/);
    assert.deepEqual(leftovers(cluster), nothing);
    assert.deepEqual(
      cluster.reports.map(({ status }) => status),
      [6],
    );
  });

  it('exits with status 6 if its report cannot be stored', async () => {
    const cluster = new FakeCluster();
    cluster.faults.set('history', fail('unavailable', 'etcd does not answer'));
    const outcome = await run(cluster);
    assert.equal(outcome.status, 6);
    assert.equal(outcome.code, 'switchover-not-stored');
  });

  it('stores a report with the duration of each step and of the pause', async () => {
    const cluster = new FakeCluster();
    cluster.faults.set('migrate', () => delay(10));
    await run(cluster);
    const [report] = cluster.reports;
    assert.deepEqual(
      report?.steps.map(({ name }) => name),
      [
        'check',
        'lock',
        'checkpoint',
        'catch-up',
        'pause',
        'migrate',
        'release',
        'unmigrate',
        'rejoin',
        'protect',
        'verify',
        'unlock',
      ],
    );
    assert.equal(report.pause, 10);
    assert.deepEqual([report.from?.name, report.to?.name], ['pg01', 'pg02']);
  });
});

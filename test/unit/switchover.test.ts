import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { PgcmError } from '../../src/domain/errors.js';
import type { NodeInspection } from '../../src/domain/checks/inspection.js';
import { assertRefused, errorsOf, leftovers, nothing, order, run } from '../fakes/switchover-run.js';
import { fail, FakeCluster, hang } from '../fakes/switchover.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

/** Rewrites the inspection result of the primary so that both standbys appear synchronous. */
function withTwoSynchronous(found: NodeInspection): NodeInspection {
  const { manager, postgres } = found;
  assert.ok(manager !== undefined && postgres !== undefined);
  const members = manager.topology.members.map((member) =>
    member.role === 'standby' ? { ...member, syncState: 'sync' as const } : member,
  );
  const senders = postgres.senders.map((sender) => ({ ...sender, syncState: 'quorum' as const }));
  return {
    ...found,
    manager: { ...manager, topology: { ...manager.topology, members } },
    postgres: { ...postgres, senders },
  };
}

describe('a switchover', () => {
  it('runs its steps in the right order, and resumes clients before it cleans up', async () => {
    const cluster = new FakeCluster();
    const outcome = await run(cluster);
    assert.equal(outcome.status, 0, outcome.message);
    assert.deepEqual(order(cluster), [
      'health',
      'lock',
      'health',
      'checkpoint',
      'pause',
      'migrate',
      'resume',
      'unmigrate',
      'rejoin',
      'unlock',
      'history',
    ]);
    assert.equal(cluster.deeds.filter((deed) => deed.startsWith('checkpoint')).length, 2);
    assert.deepEqual(leftovers(cluster), nothing);
  });

  it('moves the primary to the member that --to names, but refuses if that member is an asynchronous standby', async () => {
    const sync = new FakeCluster();
    sync.inspections.set('pg01', withTwoSynchronous);
    const outcome = await run(sync, sync.context({ to: 'pg03' }));
    assert.equal(outcome.status, 0, outcome.message);
    assert.equal(sync.primary, 'pg03');
    assert.equal(outcome.to?.name, 'pg03');
    assert.ok(
      sync.deeds.includes('resume app01 10.77.0.13'),
      `clients must continue on pg03: ${sync.deeds.join(', ')}`,
    );
    assert.deepEqual(leftovers(sync), nothing);

    const asynchronous = new FakeCluster();
    const refused = await run(asynchronous, asynchronous.context({ to: 'pg03' }));
    assert.equal(refused.status, 3);
    assertRefused(refused, { code: 'target-not-synchronous', hosts: ['pg03'], state: 'async' });
    assert.deepEqual(refused.findings[0]?.circumstance?.values, { safe: ['pg02'] });
    assert.deepEqual(order(asynchronous), ['health']);
  });

  it('changes nothing if a node is not healthy, and names that node', async () => {
    const cluster = new FakeCluster();
    cluster.faults.set('health pg03', fail('unavailable', 'connection refused'));
    const outcome = await run(cluster);
    assert.equal(outcome.status, 3);
    assertRefused(outcome, { hosts: ['pg03'], error: /connection refused/, endpoint: 'pg03:8080' });
    assert.deepEqual(order(cluster), ['health']);
  });

  it('suggests the most likely cause when it finds PostgreSQL down on a node', async () => {
    const cluster = new FakeCluster();
    cluster.illness.set('pg01', {
      part: 'postgres',
      healthy: false,
      message: 'connect ENOENT',
      isStopped: true,
    });
    const outcome = await run(cluster);
    assert.equal(outcome.status, 3);
    assertRefused(outcome, { code: 'node-postgres-unhealthy', hosts: ['pg01'], server: 'stopped' });
    assert.deepEqual(order(cluster), ['health']);
  });

  it('changes nothing if somebody else holds the lock', async () => {
    const cluster = new FakeCluster();
    cluster.locked = true;
    const outcome = await run(cluster);
    assert.equal(outcome.status, 3);
    assert.deepEqual(order(cluster), ['health', 'lock']);
    assert.equal(cluster.locked, true);
  });

  it('lets all clients continue on the old primary if one PgBouncer cannot be paused', async () => {
    const cluster = new FakeCluster();
    cluster.faults.set('pause pg02', fail('timed-out', 'a transaction stayed open'));
    // So short a pause-timeout leaves time for one attempt.
    const outcome = await run(cluster, cluster.context({ pauseTimeout: 300 }));
    assert.equal(outcome.status, 4);
    assert.deepEqual(cluster.deeds.filter((d) => d.startsWith('resume')).toSorted(), [
      'resume app01 10.77.0.11',
      'resume pg01 anywhere',
      'resume pg02 anywhere',
      'resume pg03 anywhere',
    ]);
    assert.deepEqual(leftovers(cluster), nothing);
  });

  it('undoes everything if there is no synchronous standby', async () => {
    const cluster = new FakeCluster();
    cluster.faults.set('migrate', fail('no-sync-standby', 'none'));
    const outcome = await run(cluster);
    assert.equal(outcome.status, 4);
    assert.deepEqual(leftovers(cluster), nothing);
  });

  it('asks the next node to move the primary if the first node cannot be reached', async () => {
    const cluster = new FakeCluster();
    cluster.faults.set('migrate via pg01', fail('unavailable', 'connection refused'));
    assert.equal((await run(cluster)).status, 0);
    assert.deepEqual(leftovers(cluster), nothing);
  });

  it('does not try a second node after a timeout, because the first node may still move the primary', async () => {
    const cluster = new FakeCluster();
    cluster.faults.set('migrate via pg01', hang);
    const outcome = await run(cluster, cluster.context({ moveTimeout: 50 }));
    assert.equal(outcome.status, 5, outcome.message);
    assert.deepEqual(
      cluster.deeds.filter((deed) => deed.startsWith('migrate')),
      ['migrate via pg01'],
    );
    assert.ok(cluster.deeds.some((deed) => deed.startsWith('unmigrate')));
    assert.deepEqual(leftovers(cluster), nothing);
  });

  it('cancels the move if the first node does not answer and the second node refuses', async () => {
    const cluster = new FakeCluster();
    cluster.faults.set('migrate via pg01', () => {
      // pg01 asks the cluster manager to move the primary. Then the connection breaks before pg01 can answer.
      cluster.constraint = true;
      return Promise.reject(new PgcmError('unavailable', 'connection reset'));
    });
    cluster.faults.set('migrate via pg02', fail('no-primary', 'there is no primary'));
    const outcome = await run(cluster);
    assert.equal(outcome.status, 5, outcome.message);
    assert.deepEqual(leftovers(cluster), nothing);
  });

  for (const dead of ['pg01', 'pg02']) {
    it(`retries the cleanup on another node if ${dead} does not answer`, async () => {
      const cluster = new FakeCluster();
      cluster.faults.set(`unmigrate via ${dead}`, hang);
      const outcome = await run(cluster, cluster.context({ moveTimeout: 50 }));
      assert.equal(outcome.status, 0, outcome.message);
      assert.deepEqual(leftovers(cluster), nothing);
    });
  }

  it('reports a timeout rather than a lock conflict if etcd does not answer', async () => {
    const cluster = new FakeCluster();
    cluster.faults.set('lock', hang);
    const outcome = await run(cluster, cluster.context({ lockTimeout: 50 }));
    assert.equal(outcome.status, 4);
    assert.doesNotMatch(errorsOf(outcome), /somebody/);
    assert.match(errorsOf(outcome), /pgcm did not get the failover lock within 50ms/);
  });

  it('keeps clients paused if the move has failed and no node accepts writes', async () => {
    const cluster = new FakeCluster();
    cluster.onMove = () => (cluster.primary = 'nobody');
    const outcome = await run(cluster, cluster.context({ promoteTimeout: 50 }));
    assert.equal(outcome.status, 5);
    assert.match(errorsOf(outcome), /no node accepts writes/);
    assert.equal(cluster.paused.size, 4);
    assert.equal(cluster.locked, false);
    assert.equal(cluster.constraint, false);
  });

  it('lets clients continue on the old primary if nothing was moved', async () => {
    const cluster = new FakeCluster();
    cluster.onMove = () => undefined;
    const outcome = await run(cluster, cluster.context({ promoteTimeout: 50 }));
    assert.equal(outcome.status, 5);
    assert.deepEqual(leftovers(cluster), nothing);
    // After a failed move, the route in etcd may be wrong: it could already point to the target (pg02). So the request
    // to resume the clients must explicitly name the old primary (pg01).
    assert.ok(
      cluster.deeds.includes('resume pg01 10.77.0.11'),
      `clients must continue on pg01: ${cluster.deeds.join(', ')}`,
    );
  });

  it('stops before the pause if etcd has no route, and says what to check', async () => {
    const cluster = new FakeCluster();
    cluster.routes.remove();
    const outcome = await run(cluster);
    assert.equal(outcome.status, 3);
    assertRefused(outcome, { code: 'route-missing' });
    assert.ok(!order(cluster).includes('pause'));
    assert.deepEqual(leftovers(cluster), nothing);
  });

  it('reports the expiry time of a lock that it could not release', async () => {
    const cluster = new FakeCluster();
    cluster.faults.set('unlock', fail('unavailable', 'etcd does not answer'));
    const outcome = await run(cluster);
    assert.equal(outcome.status, 6);
    assert.match(errorsOf(outcome), /expires in about 10 s/);
  });

  it('stops before the move if the lock is lost', async () => {
    const cluster = new FakeCluster();
    cluster.faults.set('pause pg03', (signal) => {
      cluster.lockLost.abort(new PgcmError('lock-lost', 'the lease ended'));
      return hang(signal);
    });
    const outcome = await run(cluster);
    assert.equal(outcome.status, 4);
    assert.match(errorsOf(outcome), /lease ended/);
    assert.ok(!order(cluster).includes('migrate'));
    assert.deepEqual(leftovers(cluster), nothing);
  });

  it('withdraws its pending lock request before it exits on SIGINT', async () => {
    const cluster = new FakeCluster();
    const interrupt = new AbortController();
    let takenBack = false;
    cluster.faults.set('lock', async (signal) => {
      interrupt.abort(new PgcmError('aborted', 'SIGINT'));
      await new Promise((resolve) => setTimeout(resolve, 50));
      takenBack = true;
      throw signal.reason;
    });
    const outcome = await run(cluster, cluster.context(), interrupt.signal);
    assert.equal(outcome.status, 130, outcome.message);
    assert.ok(takenBack, 'the switchover must not end before it has left the queue for the lock');
  });

  for (const step of ['health pg02', 'lock', 'pause pg02']) {
    it(`undoes everything if it is interrupted during "${step}", and exits with status 130`, async () => {
      const cluster = new FakeCluster();
      const interrupt = new AbortController();
      cluster.faults.set(step, (signal) => {
        interrupt.abort(new PgcmError('aborted', 'SIGINT'));
        return hang(signal);
      });
      const outcome = await run(cluster, cluster.context(), interrupt.signal);
      assert.equal(outcome.status, 130, outcome.message);
      assert.deepEqual(leftovers(cluster), nothing);
    });
  }
});

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { RunResult } from '../../playground/exec.js';
import { HeldRun } from '../faults/held-run.js';
import { eventually } from '../support/eventually.js';
import { Cluster } from './cluster.js';
import { Session } from './session.js';

describe('pgcm cleanup on a real cluster', () => {
  let cluster: Cluster;
  before(async () => {
    cluster = await Cluster.up('t-cleanup');
  });
  after(() => cluster.down());

  const cleanup = (...args: string[]): Promise<RunResult> =>
    cluster.playground.exec(
      'client01',
      ['pgcm', 'cleanup', '--config-file', '/etc/pgcm/config.toml', ...args],
      {
        timeoutMs: 60_000,
      },
    );

  const requested = (): Promise<string> =>
    cluster.etcdctl('get', '--print-value-only', '/pgcm/failover/request');

  /** Whether a new statement through this PgBouncer is answered within 2 s. */
  const runs = async (bouncer: string): Promise<boolean> => {
    const url = `host=${bouncer} port=6432 dbname=app user=app connect_timeout=5`;
    const { status } = await cluster.run('client01', 'timeout', '2', 'psql', '-XAtc', 'select 1', url);
    return status === 0;
  };

  async function assertNothingLeft(): Promise<void> {
    assert.deepEqual(await cluster.locks(), [], 'the lock of the killed switchover is still in etcd');
    assert.equal(await requested(), '', 'the pause request is still in etcd');
    assert.equal(
      await cluster.hasMoveRequest(),
      false,
      'the cluster manager still has the request to move the primary',
    );
  }

  it('refuses while pgcm failover runs, but resumes the paused clients once pgcm failover is killed', async () => {
    // Leave a transaction open, so that `pgcm failover` gets stuck in the step `pause`.
    const session = await Session.open(cluster.playground, 'pg01');
    try {
      await session.query('create table held(id int); begin; insert into held values (1)');
      const args = ['--force', '--pause-timeout', '80s', '--pause-expiry', '90s'];
      const held = await HeldRun.at(cluster, 'pause', 'begin', { args });
      await held.release();
      await eventually(async () => !(await runs('app01')), {
        limit: 30_000,
        what: 'the PgBouncer of app01 is paused',
      });
      const refused = await cleanup();
      assert.equal(refused.status, 3, refused.stderr);
      assert.match(refused.stderr, /switchover [0-9a-f-]{36} \(on client01, pid \d+, .*is running/);
      assert.equal(await runs('app01'), false, 'pgcm cleanup refused to run, but resumed the clients anyway');

      held.run.signal('SIGKILL');
      assert.equal(await held.run.status(), -1);
      const { status, stdout, stderr } = await cleanup();
      assert.equal(status, 0, stdout + stderr);
      assert.match(stdout, /\nNothing is left to clean up\.\n$/);
      for (const bouncer of cluster.bouncers)
        assert.ok(await runs(bouncer), `the PgBouncer of ${bouncer} is still paused`);
      await assertNothingLeft();
      await session.query('rollback');
      assert.equal(session.errors, '');
    } finally {
      session.close();
    }
  });

  it('changes nothing when it runs a second time', async () => {
    const { status, stdout, stderr } = await cleanup();
    assert.equal(status, 0, stdout + stderr);
    assert.doesNotMatch(stdout, /lock of|request of|were paused|removed/);
    await assertNothingLeft();
  });

  it('cleans up if pgcm failover was killed while moving the primary', async () => {
    const { run } = await HeldRun.at(cluster, 'migrate', 'answer', { args: ['--force'] });
    run.signal('SIGKILL');
    assert.equal(await run.status(), -1);
    const { status, stdout, stderr } = await cleanup();
    assert.equal(status, 0, stdout + stderr);
    await assertNothingLeft();
    await eventually(
      async () => {
        const primary = cluster.addressOf(await cluster.primary());
        for (const bouncer of cluster.bouncers)
          if ((await cluster.leadsTo(bouncer)) !== primary) return false;
        return true;
      },
      { limit: 60_000, what: 'every PgBouncer points to the primary' },
    );
  });

  it('--forget-proxy works only for a proxy that is no longer registered in etcd', async () => {
    const there = await cleanup('--forget-proxy', 'app01');
    assert.equal(there.status, 6, there.stdout);
    assert.match(there.stdout, /proxy app01 is still registered, so pgcm does not forget this proxy/);
    await cluster.service('app01', 'stop', 'pgcm-proxy');
    const registered = (): Promise<string> => cluster.etcdctl('get', '--keys-only', '/pgcm/proxies/app01');
    await eventually(async () => (await registered()) === '', {
      limit: 20_000,
      what: 'the proxy of app01 is not registered any more',
    });
    const gone = await cleanup('--forget-proxy', 'app01');
    assert.equal(gone.status, 0, gone.stdout + gone.stderr);
    assert.equal(await cluster.etcdctl('get', '--keys-only', '/pgcm/proxies-seen/app01'), '');
    await cluster.service('app01', 'start', 'pgcm-proxy');
    await eventually(async () => (await registered()) !== '', {
      limit: 60_000,
      what: 'the proxy of app01 is registered again',
    });
  });
});

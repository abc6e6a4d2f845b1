import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { RunResult } from '../../playground/exec.js';
import { history } from '../../src/cli/text/json.js';
import { eventually } from '../support/eventually.js';
import { Cluster } from './cluster.js';
import { FailoverRun } from './failover-run.js';
import { Session } from './session.js';

describe('pgcm failover on a real cluster', () => {
  let cluster: Cluster;
  before(async () => {
    cluster = await Cluster.up('t-switchover');
  });
  after(() => cluster.down());

  const failover = (...args: string[]): Promise<FailoverRun> =>
    FailoverRun.start(cluster.playground, 'client01', ...args);

  it('etcd contains the address of the primary, and every PgBouncer points to it', async () => {
    const primary = cluster.addressOf(await cluster.primary());
    assert.equal(await cluster.key(), primary);
    for (const bouncer of cluster.bouncers)
      assert.equal(
        await cluster.leadsTo(bouncer),
        primary,
        `the PgBouncer of ${bouncer} does not point to the primary`,
      );
  });

  it('pgbouncer.ini on app01 equals its template, with only {{.Host}} replaced', async () => {
    const template = await cluster.output('app01', 'cat', '/etc/pgbouncer/pgbouncer.ini.template');
    const rendered = await cluster.output('app01', 'cat', '/etc/pgbouncer/pgbouncer.ini');
    assert.match(template, /host=\{\{\.Host\}\}/);
    assert.equal(rendered, template.replaceAll('{{.Host}}', await cluster.key()));
  });

  describe('a gRPC client that uses only the .proto file', () => {
    const call = async (
      node: string,
      rpc: string,
      request: object = {},
    ): Promise<Record<string, unknown>> => {
      const script = '/opt/pgcm/dist/test/acceptance/raw-client.js';
      const { stdout } = await cluster.run(
        'client01',
        'node',
        script,
        `${node}:8080`,
        rpc,
        JSON.stringify(request),
      );
      return JSON.parse(stdout) as Record<string, unknown>;
    };
    /** Sends a query through this PgBouncer. Returns true if the answer arrives within half a second. */
    const runs = async (bouncer: string): Promise<boolean> => {
      const url = `host=${bouncer} port=6432 dbname=app user=app connect_timeout=5`;
      const { status } = await cluster.run('client01', 'timeout', '0.5', 'psql', '-XAtc', 'select 1', url);
      return status === 0;
    };

    /**
     * Holds the failover lock during `work`. Takes the lock as pgsql-cluster-manager (the predecessor of pgcm) does: by
     * writing an etcd key with an empty value.
     */
    const withLock = async (work: () => Promise<void>): Promise<void> => {
      await cluster.untilEtcdLeaderStays();
      const granted = await cluster.etcdctl('lease', 'grant', '120');
      const [, lease = ''] = /^lease (\w+) granted/.exec(granted) ?? [];
      await cluster.etcdctl('put', `--lease=${lease}`, `/master/${lease}`, '');
      try {
        await work();
      } finally {
        await cluster.etcdctl('lease', 'revoke', lease);
      }
    };

    it('cannot call pause or migrate without the failover lock', async () => {
      assert.equal((await call('pg02', 'pause', { timeout: 5, expiry: 60 }))['code'], 'ABORTED');
      assert.equal((await call('pg02', 'migrate'))['code'], 'ABORTED');
      assert.equal(await runs('pg02'), true);
    });

    it('can use health_check, pause and resume', () =>
      withLock(async () => {
        assert.equal((await call('pg02', 'health_check'))['status'], 'HEALTHY');
        const paused = await call('pg02', 'pause', { timeout: 5, expiry: 60 });
        assert.ok('created_at' in paused && 'expires_at' in paused, JSON.stringify(paused));
        assert.equal(await runs('pg02'), false, 'a paused PgBouncer must not answer');
        await eventually(() => runs('pg03'), { what: 'the PgBouncer of another node answers' });
        assert.ok(
          'created_at' in (await call('pg02', 'pause', { timeout: 5, expiry: 60 })),
          'a second pause must succeed, too',
        );
        assert.ok('created_at' in (await call('pg02', 'resume')));
        await eventually(() => runs('pg02'), { what: 'a resumed PgBouncer answers' });
        assert.ok('created_at' in (await call('pg02', 'resume')), 'a second resume must succeed, too');
      }));

    it('a pause ends when it expires, or when pgcm proxy restarts after kill -9', () =>
      withLock(async () => {
        await call('pg02', 'pause', { timeout: 5, expiry: 2 });
        await eventually(() => runs('pg02'), { what: 'the pause has expired' });
        await call('pg02', 'pause', { timeout: 5, expiry: 3600 });
        assert.equal(await runs('pg02'), false);
        await cluster.output('pg02', 'kill', '-KILL', await cluster.pid('pg02', 'pgcm-proxy'));
        await eventually(() => runs('pg02'), {
          limit: 30_000,
          what: 'the restarted proxy has ended the pause',
        });
      }));

    it('learns that a node is unhealthy, and that its PgBouncer is the cause', async () => {
      await cluster.service('pg03', 'stop', 'pgbouncer');
      const health = await call('pg03', 'health_check');
      await cluster.service('pg03', 'start', 'pgbouncer');
      assert.equal(health['status'], 'UNHEALTHY');
      assert.match(JSON.stringify(health['parts']), /"pgbouncer","status":"UNHEALTHY"/);
      // On a busy machine, PgBouncer needs some seconds until its admin console answers.
      await eventually(async () => (await call('pg03', 'health_check'))['status'] === 'HEALTHY', {
        limit: 60_000,
        what: 'the restarted PgBouncer answers',
      });
      // The proxy reports on its PgBouncer too, through etcd.
      const dryRun = ['pgcm', 'failover', '--dry-run', '--config-file', '/etc/pgcm/config.toml'];
      await eventually(async () => (await cluster.run('client01', ...dryRun)).status === 0, {
        what: 'a switchover is possible again',
      });
    });
  });

  it('runs two switchovers in a row without --force; only the first reports that it is not yet known how long clients will wait', async () => {
    const pgcm = (command: string, ...args: string[]): Promise<RunResult> =>
      cluster.run('client01', 'pgcm', command, '--config-file', '/etc/pgcm/config.toml', ...args);
    const notice = /history of switchovers does not show yet.* the wait is limited to 25s \(pause-expiry\)/;
    const dryRun = await pgcm('failover', '--dry-run');
    assert.equal(dryRun.status, 0, dryRun.stdout + dryRun.stderr);
    assert.match(dryRun.stdout, notice);
    const target = await cluster.sync();
    const first = await failover();
    assert.equal(await first.status(), 0, first.text);
    assert.match(first.text, notice);
    assert.equal(await cluster.primary(), target);

    const second = await failover();
    assert.equal(await second.status(), 0, second.text);
    assert.doesNotMatch(second.text, notice);
    const { reports } = history.parse(Buffer.from((await pgcm('history', '--json')).stdout), 'stdout');
    assert.deepEqual(
      reports.map(({ outcome, forced }) => [outcome, forced]),
      [
        ['done', false],
        ['done', false],
      ],
    );
    await cluster.heal();
    await cluster.assertCalm();
  });

  describe('with an open transaction', () => {
    let session: Session;
    before(async () => {
      session = await Session.open(cluster.playground, 'pg03');
      await session.query('create table kept (id int primary key)');
      await session.query('begin; insert into kept values (1)');
    });
    after(() => session.close());

    it('the switchover gives up after pause-timeout: clients continue, and the transaction can still commit', async () => {
      const old = await cluster.primary();
      const run = await failover('--force', '--pause-timeout', '1s');
      await run.reached('step.start', 'pause');
      const pausedAt = performance.now();
      await run.reached('step.end', 'pause');
      const paused = performance.now() - pausedAt;
      const waits = cluster.bouncers.map((bouncer) => cluster.leadsTo(bouncer));
      assert.deepEqual(
        await Promise.all(waits),
        cluster.bouncers.map(() => cluster.addressOf(old)),
      );
      // pgcm failover must end the pause itself. Otherwise clients would wait for 25 s (pause-expiry).
      assert.ok(
        performance.now() - pausedAt < 15_000,
        "clients were still paused after the step 'pause' had timed out",
      );
      assert.equal(await run.status(), 4, run.text);
      // Without `--pause-timeout`, the command would give up after 5 s.
      assert.ok(
        paused >= 1_000 && paused < 5_000,
        `the step 'pause' gave up after ${paused} ms, not after 1 s`,
      );
      assert.match(run.text, /which waits for open transactions: no answer within/);
      await session.query('commit');
      assert.equal(session.errors, '');
      assert.equal(await session.query('select count(*) from kept'), '1');
      assert.equal(await cluster.primary(), old);
      await cluster.assertCalm();
    });

    it('after the transaction has committed, the switchover succeeds and the client keeps its connection', async () => {
      const [old, sync] = [await cluster.primary(), await cluster.sync()];
      const timeline = await cluster.timeline(old);
      const run = await failover();
      assert.equal(await run.status(), 0, run.text);
      assert.equal(await cluster.primary(), sync);
      assert.notEqual(sync, old);
      assert.ok((await cluster.timeline(sync)) > timeline);
      assert.equal(await session.query('select host(inet_server_addr())'), cluster.addressOf(sync));
      assert.equal(session.errors, '');
      await cluster.assertCalm();
    });
  });

  describe('if pgcm failover is interrupted', () => {
    before(() => cluster.heal());

    async function assertRolledBack(run: FailoverRun, old: string): Promise<void> {
      assert.equal(await run.status(), 130, run.text);
      assert.equal(await cluster.primary(), old);
      await cluster.assertCalm();
    }

    it('during the check, nothing changes', async () => {
      const old = await cluster.primary();
      const pid = await cluster.pid('pg03', 'pgcm-supervise');
      await cluster.output('pg03', 'kill', '-STOP', pid);
      const run = await failover();
      await run.reached('step.start', 'check');
      run.interrupt();
      await run.status();
      // On a slow machine, the watchdog may have already restarted `pgcm supervise`, so `kill` is allowed to fail.
      await cluster.run('pg03', 'kill', '-CONT', pid);
      await assertRolledBack(run, old);
    });

    it('during the wait for the lock, nothing changes', async () => {
      const old = await cluster.primary();
      await cluster.untilEtcdLeaderStays();
      const lease = /lease (\w+) granted/.exec(await cluster.etcdctl('lease', 'grant', '60'))?.[1] ?? '';
      await cluster.etcdctl('put', `/master/${lease}`, '', `--lease=${lease}`);
      const run = await failover();
      await run.reached('step.start', 'lock');
      run.interrupt();
      await run.status();
      assert.deepEqual(
        await cluster.locks(),
        [`/master/${lease}`],
        'the interrupted command must remove its etcd key from the queue for the lock',
      );
      await cluster.etcdctl('lease', 'revoke', lease);
      await assertRolledBack(run, old);
    });

    it('during the pause, clients continue on the old primary', async () => {
      const old = await cluster.primary();
      const session = await Session.open(cluster.playground, 'pg01');
      await session.query('begin; insert into kept values (2)');
      const run = await failover('--force', '--pause-timeout', '20s');
      await run.reached('step.start', 'pause');
      run.interrupt();
      await assertRolledBack(run, old);
      await session.query('rollback');
      assert.equal(session.errors, '');
      session.close();
    });

    it('during the move of the primary, the interrupt is logged and the switchover finishes', async () => {
      const sync = await cluster.sync();
      const run = await failover();
      await run.reached('step.start', 'migrate');
      run.interrupt();
      assert.equal(await run.status(), 0, run.text);
      assert.ok(
        run.lines.some((line) => line.event === 'failover.interrupted'),
        run.text,
      );
      assert.equal(await cluster.primary(), sync);
      await cluster.assertCalm();
    });
  });
});

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { missingInCluster } from '../../playground/cluster.js';
import { chooseRelease } from '../../playground/release.js';
import { eventually } from '../support/eventually.js';
import { Cluster } from './cluster.js';
import { FailoverRun } from './failover-run.js';
import { Session } from './session.js';

const release = chooseRelease(undefined, process.env);

describe('a cluster with Pacemaker', () => {
  let cluster: Cluster;
  before(async () => {
    cluster = await Cluster.up('t-with-pacemaker', { agent: 'pgcm' });
  });
  after(() => cluster.down());

  it('runs the PostgreSQL of its Debian release', async () => {
    assert.match(
      await cluster.output('pg01', 'cat', '/etc/os-release'),
      new RegExp(`CODENAME=${release.name}`),
    );
    const version = await cluster.output(
      'client01',
      'psql',
      '-XAtc',
      'show server_version',
      'host=pg01 user=app',
    );
    assert.equal(version.split('.')[0], release.postgres);
  });

  it('moves its primary while a client stays connected, and the old primary becomes a standby', async (t) => {
    const [from, to] = [await cluster.primary(), await cluster.sync()];
    const session = await Session.open(cluster.playground, 'app01');
    t.after(() => session.close());
    await session.query('create table kept as select 7 as id');
    const run = await FailoverRun.start(cluster.playground, 'client01');
    assert.equal(await run.status(), 0, run.text);
    const answer = await session.query('update kept set id = id + 1 returning id, host(inet_server_addr())');
    assert.deepEqual([answer, session.errors], [`8|${cluster.addressOf(to)}`, '']);
    assert.equal(await cluster.primary(), to);
    await eventually(async () => (await missingInCluster(cluster.playground)) === undefined, {
      limit: 120_000,
      every: 200,
      what: `${from} is a standby, and the cluster is healthy`,
    });
    await cluster.assertCalm();
  });

  it('shuts PgBouncer down cleanly for a restart, even while a client is connected', async () => {
    const url = 'host=app01 port=6432 dbname=app user=app';
    const client = await cluster.playground.spawn('client01', ['psql', '-XAt', url]);
    try {
      const answer = new Promise((resolve) => client.stdout?.once('data', resolve));
      client.stdin?.write('select 1;\n');
      await answer;
      await cluster.service('app01', 'restart', 'pgbouncer');
      const said = readFileSync(join(cluster.playground.paths.logs, 'app01.log'), 'utf8');
      assert.match(said, /pgbouncer ended, status 0/);
    } finally {
      client.kill('SIGKILL');
    }
  });
});

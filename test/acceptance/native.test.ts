import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { lostAndDoubt } from '../../bench/common/measure.js';
import { idsOnNode, makeTables, spreadClients, startLoad, stopLoad } from '../../bench/load/under-load.js';
import { asPostgres } from '../../playground/cluster.js';
import { eventually } from '../support/eventually.js';
import { Cluster } from './cluster.js';
import { primaryIsReplaced, primaryMoves } from './under-load.js';

describe('a cluster whose PostgreSQL is run by pgcm', () => {
  let cluster: Cluster;
  before(async () => {
    cluster = await Cluster.up('t-native');
  });
  after(() => cluster.down());

  const postmaster = (node: string): Promise<string> =>
    cluster.output(node, 'head', '-n', '1', `${cluster.playground.postgres.data}/postmaster.pid`);

  primaryMoves(() => cluster);
  primaryIsReplaced(() => cluster, 'postgres');
  primaryIsReplaced(() => cluster, 'power');

  it('changes a setting and a rule of all members', async () => {
    const primary = await cluster.primary();
    await cluster.output(
      primary,
      'pgcm',
      'config',
      'set',
      'log_line_prefix=%p at %m ',
      'hba=host all nobody all reject',
    );
    const show = ['psql', '-XAtc', `select quote_literal(current_setting('log_line_prefix'))`];
    for (const node of cluster.nodes)
      assert.equal(await cluster.output(node, ...asPostgres(...show)), `'%p at %m '`);
  });

  it('grows from one host to three while clients write', async () => {
    const { playground } = cluster;
    const { data } = playground.postgres;
    const primary = await cluster.primary();
    const others = cluster.nodes.filter((node) => node !== primary);
    await cluster.untilEtcdLeaderStays();
    for (const node of others) {
      await cluster.service(node, 'stop', 'pgcm-supervise');
      await cluster.output(node, 'sh', '-ec', `kill -QUIT "$(head -n 1 ${data}/postmaster.pid)"`);
      await eventually(
        async () => (await cluster.run(node, 'pgrep', '-u', 'postgres', 'postgres')).status !== 0,
      );
      // Delete pgcm's state files too, so that the host forgets that it was a member.
      await cluster.output(node, 'sh', '-ec', `rm -r ${data} /var/lib/pgcm/*`);
      await cluster.etcdctl('del', `/pgcm/cluster/members/${node}`);
    }
    await makeTables(playground, primary);
    const hosts = (await playground.hosts('postgres')).filter(({ name }) => name === primary);
    const load = await startLoad(playground, spreadClients(hosts, 6));
    try {
      await load.reached('started', new AbortController().signal);
      for (const node of others) {
        await cluster.service(node, 'start', 'pgcm-supervise');
        const sql = `select from pg_stat_replication where application_name = '${node}' and state = 'streaming'`;
        const count = ['psql', '-XAtc', `select count(*) from (${sql}) as connections`];
        await eventually(async () => (await cluster.output(primary, ...asPostgres(...count))) === '1', {
          limit: 60_000,
          what: `${node} has copied the data and streams from the primary`,
        });
      }
      const { acks, failures } = await stopLoad(load);
      assert.deepEqual(failures, []);
      assert.deepEqual(lostAndDoubt(acks, failures, await idsOnNode(playground, primary)).lost, []);
    } finally {
      load.kill();
    }
    await cluster.heal();
    assert.equal(await cluster.primary(), primary);
  });

  it('pg_ctlcluster refuses to restart a PostgreSQL server that `pgcm create` has set up', async () => {
    const before = await postmaster('pg01');
    const { version } = cluster.playground.postgres;
    const { status, stderr } = await cluster.run('pg01', 'pg_ctlcluster', version, 'main', 'restart');
    assert.notEqual(status, 0);
    assert.match(stderr, /Cluster is disabled/);
    assert.equal(await postmaster('pg01'), before);
  });

  it('keeps PostgreSQL running while pgcm restarts, and does not promote a standby', async () => {
    const primary = await cluster.primary();
    const pids = (): Promise<string[]> => Promise.all(cluster.nodes.map((node) => postmaster(node)));
    const before = await pids();
    for (const node of cluster.nodes) await cluster.service(node, 'restart', 'pgcm-supervise');
    await cluster.heal();
    assert.deepEqual(await pids(), before);
    assert.equal(await cluster.primary(), primary);
  });

  it('does not replace a killed primary while maintenance mode is on', async () => {
    const primary = await cluster.primary();
    await cluster.output('client01', 'pgcm', 'maintenance', 'on');
    try {
      await cluster.output(primary, 'kill', '-KILL', await postmaster(primary));
      // 3 s is long enough: outside maintenance mode, a standby would be promoted in less than a second.
      await new Promise((resolve) => setTimeout(resolve, 3_000));
      for (const node of cluster.nodes.filter((name) => name !== primary)) {
        const isStandby = ['psql', '-XAtc', 'select pg_is_in_recovery()'];
        assert.equal(await cluster.output(node, ...asPostgres(...isStandby)), 't');
      }
    } finally {
      await cluster.output('client01', 'pgcm', 'maintenance', 'off');
    }
    await eventually(async () => (await cluster.view()).primary !== undefined, {
      limit: 30_000,
      what: 'there is a primary again after maintenance',
    });
    await cluster.heal();
  });
});

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { asPostgres, missingInCluster } from '../../playground/cluster.js';
import { eventually } from '../support/eventually.js';
import { Cluster } from './cluster.js';

describe("pgcm's own resource agent without fencing", () => {
  let cluster: Cluster;
  before(async () => {
    cluster = await Cluster.up('t-agent-off', { agent: 'pgcm', fencing: 'none' });
  });
  after(() => cluster.down());

  it('a primary that is cut off from the network acknowledges no commit, and another member is promoted', async () => {
    const lost = await cluster.primary();
    const sql = (node: string, query: string): Promise<string> =>
      cluster.output(node, ...asPostgres('psql', '-XAtc', query));
    await sql(lost, 'CREATE TABLE kept (id int)');
    await sql(lost, 'INSERT INTO kept VALUES (1)');
    await cluster.playground.cut(lost);
    const other = cluster.nodes.find((node) => node !== lost) ?? '';
    const commit = ['timeout', '8', ...asPostgres('psql', '-XAtc', 'INSERT INTO kept VALUES (2)')];
    const { status } = await cluster.run(lost, ...commit);
    assert.equal(status, 124, 'a primary that is cut off has acknowledged a commit');
    // `eventually` waits for a condition to become true. `what` describes that condition.
    await eventually(
      async () => {
        const { primary } = await cluster.view(other);
        return primary !== undefined && primary !== lost;
      },
      { limit: 120_000, every: 200, what: `a member other than ${lost} is the primary` },
    );
    const next = (await cluster.view(other)).primary ?? '';
    await sql(next, 'INSERT INTO kept VALUES (3)');
    await cluster.playground.heal(lost);
    await eventually(async () => (await missingInCluster(cluster.playground)) === undefined, {
      limit: 180_000,
      every: 200,
      what: 'the cluster has fully recovered on its own',
    });
    await cluster.untilReplayed();
    for (const node of cluster.nodes)
      assert.equal(
        await sql(node, "SELECT string_agg(id::text, ',' ORDER BY id) FROM kept"),
        '1,3',
        `${node} has the wrong rows`,
      );
  });

  it('a member that may lack commits is not promoted, even if it rejoins with the best promotion score', async () => {
    const [primary, sync] = [await cluster.primary(), await cluster.sync()];
    const third = cluster.nodes.find((node) => node !== primary && node !== sync) ?? '';
    const score = (...args: string[]): ReturnType<Cluster['run']> =>
      cluster.run(third, 'crm_attribute', '--promotion', 'pgsql', '--lifetime', 'reboot', ...args);
    await cluster.playground.cut(third);
    await eventually(async () => !(await cluster.view(third)).quorum, {
      limit: 60_000,
      every: 200,
      what: `${third} has no quorum`,
    });
    // Give the cut-off node a very high promotion score. Pacemaker accepts the score, although the node has no quorum.
    assert.equal((await score('--update', '1000000')).status, 0);
    const isBest = async (): Promise<boolean> =>
      (await score('--query', '--quiet')).stdout.trim() === '1000000';
    await eventually(isBest, { limit: 10_000, every: 200, what: `${third} has the highest promotion score` });
    await cluster.playground.heal(third);
    await eventually(async () => (await missingInCluster(cluster.playground)) === undefined, {
      limit: 180_000,
      every: 200,
      what: 'the cluster has fully recovered on its own',
    });
    // The member that was cut off may lack acknowledged commits. It must lower its promotion score, so that Pacemaker
    // does not choose it as the primary.
    await eventually(async () => !(await isBest()), {
      limit: 60_000,
      every: 200,
      what: `${third} has lowered its promotion score`,
    });
    assert.ok(
      [primary, sync].includes(await cluster.primary()),
      `${third} was promoted, although etcd did not list it as safe to promote`,
    );
  });
});

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { eventually } from '../support/eventually.js';
import { Cluster } from './cluster.js';
import { primaryIsReplaced } from './under-load.js';

/**
 * Patroni replaces a lost primary only when the leader lock expires, after `ttl` seconds. To keep the test short,
 * use the lowest `ttl` that Patroni accepts.
 */
const patroni = { ttl: 20, loop_wait: 5, retry_timeout: 5 };

describe('a cluster with Patroni', () => {
  let cluster: Cluster;
  before(async () => {
    cluster = await Cluster.up('t-patroni', { cluster: 'patroni', patroni });
  });
  after(() => cluster.down());

  it('runs neither pgcm nor PgBouncer on its Postgres nodes', async () => {
    const running = async (host: string): Promise<boolean[]> => {
      const found = [cluster.run(host, 'pgrep', '-f', 'pgcm/dist'), cluster.run(host, 'pgrep', 'pgbouncer')];
      return (await Promise.all(found)).map(({ status }) => status === 0);
    };
    for (const node of cluster.nodes)
      assert.deepEqual(await running(node), [false, false], `pgcm or PgBouncer runs on ${node}`);
    for (const host of cluster.bouncers)
      assert.deepEqual(
        await running(host),
        [true, true],
        `both pgcm and PgBouncer should be running on ${host}`,
      );
  });

  it('can move its primary while pgcm is down. Once restarted, pgcm publishes the new primary', async () => {
    const old = await cluster.primary();
    const daemons = ['pgcm-supervise', 'pgcm-proxy'];
    for (const host of cluster.bouncers) {
      for (const daemon of daemons) {
        await cluster.output(host, 'kill', '-KILL', await cluster.pid(host, daemon));
        await cluster.service(host, 'stop', daemon);
      }
    }
    await cluster.output('pg01', 'patronictl', 'switchover', '--leader', old, '--force');
    await eventually(async () => ![undefined, old].includes((await cluster.view()).primary), {
      limit: 60_000,
      what: `Patroni has promoted a node other than ${old}`,
    });
    const primary = await cluster.primary();
    assert.match(await cluster.output('pg01', 'patronictl', 'list'), new RegExp(`${primary} .* Leader`));
    assert.equal(
      await cluster.key(),
      cluster.addressOf(old),
      'the address of the primary in etcd has changed, although pgcm is down',
    );

    for (const host of cluster.bouncers) {
      for (const daemon of daemons) await cluster.service(host, 'start', daemon);
    }
    await cluster.heal();
    assert.equal(await cluster.key(), cluster.addressOf(await cluster.primary()));
    await cluster.assertCalm();
  });

  primaryIsReplaced(() => cluster, 'power');
});

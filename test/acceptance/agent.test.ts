import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { asPostgres, missingInCluster } from '../../playground/cluster.js';
import type { PageAnswer } from '../../src/web/view.js';
import { nextSucceeds } from '../faults/quorum.js';
import { eventually } from '../support/eventually.js';
import { Cluster } from './cluster.js';

interface Record {
  readonly primary: string;
  readonly timeline: number;
  readonly counter: number;
  readonly entitled: Readonly<{ [member: string]: string }>;
}

describe("pgcm's own resource agent on a real cluster", () => {
  let cluster: Cluster;
  before(async () => {
    cluster = await Cluster.up('t-agent', { agent: 'pgcm' });
  });
  after(() => cluster.down());

  const record = async (): Promise<Record> =>
    JSON.parse(await cluster.etcdctl('get', '--print-value-only', '/pgcm/entitlement')) as Record;

  /** Waits until the cluster has recovered by itself. */
  const whole = (): Promise<void> =>
    eventually(async () => (await missingInCluster(cluster.playground)) === undefined, {
      limit: 120_000,
      every: 200,
      what: 'the cluster has fully recovered by itself',
    });

  const sql = (node: string, query: string): Promise<string> =>
    cluster.output(node, ...asPostgres('psql', '-XAtc', query));

  it('only the primary and the synchronous standby may be promoted', async () => {
    const primary = await cluster.primary();
    const { entitled, timeline } = await record();
    assert.deepEqual(Object.keys(entitled).sort(), [primary, await cluster.sync()].sort());
    assert.equal(timeline, await cluster.timeline(primary));
  });

  it('the web page shows the same', async () => {
    const expected = [await cluster.primary(), await cluster.sync()].sort().join();
    const shows = async (): Promise<boolean> => {
      const state = await cluster.output(
        'pg01',
        'curl',
        '-sS',
        '-m',
        '10',
        'http://localhost:8632/page/state',
      );
      const { members = [] } = (JSON.parse(state) as PageAnswer).view ?? {};
      const entitled = members.filter(({ role, mayBePromoted }) => role === 'primary' || mayBePromoted);
      return entitled.map(({ name }) => name).join() === expected;
    };
    await eventually(shows, { limit: 60_000, every: 500 });
  });

  it('every member has a replication slot for every other member', async () => {
    const names = async (node: string): Promise<string> =>
      sql(node, "SELECT string_agg(slot_name, ',' ORDER BY slot_name) FROM pg_replication_slots");
    for (const node of cluster.nodes) {
      const others = cluster.nodes.filter((name) => name !== node).join(',');
      // The slots can take a while to appear, because pgcm updates them periodically.
      await eventually(async () => (await names(node)) === others, {
        limit: 60_000,
        what: `${node} has slots for ${others}`,
      });
    }
  });

  it('a primary that loses power is replaced, and rejoins after it boots', async () => {
    const lost = await cluster.primary();
    await sql(lost, 'CREATE TABLE kept AS SELECT 1 AS id');
    const { counter } = await record();
    await cluster.playground.kill(lost);
    const other = cluster.nodes.find((node) => node !== lost) ?? '';
    await eventually(
      async () => {
        const { primary } = await cluster.view(other);
        return primary !== undefined && primary !== lost;
      },
      { limit: 60_000, every: 200, what: `a member other than ${lost} is the primary` },
    );
    await cluster.playground.start(lost);
    await whole();
    assert.ok((await record()).counter > counter);
    assert.equal((await record()).primary, await cluster.primary());
    await cluster.untilReplayed();
    for (const node of cluster.nodes)
      assert.equal(
        await sql(node, 'SELECT count(*) FROM kept'),
        '1',
        `${node} should have exactly one row in the table "kept"`,
      );
  });

  it('a primary at which a damaged file fails all logins is replaced', async () => {
    const [old, next] = [await cluster.primary(), await cluster.sync()];
    const map = `${await sql(old, 'SHOW data_directory')}/global/pg_filenode.map`;
    await cluster.output(old, 'sh', '-c', 'cp "$0" /run/sound.map && : >"$0"', map);
    await eventually(async () => (await record()).primary === next, {
      limit: 90_000,
      every: 500,
      what: `${next} is the primary`,
    }).finally(() => cluster.output(old, 'cp', '/run/sound.map', map));
    await whole();
  });

  it('commits wait for a frozen synchronous standby if pgcm supervise is not running to replace it', async () => {
    const [primary, sync] = [await cluster.primary(), await cluster.sync()];
    await cluster.service(primary, 'stop', 'pgcm-supervise');
    try {
      const { counter } = await record();
      await cluster.run(sync, 'pkill', '-STOP', '-f', 'postgres: walreceiver');
      const commit = 'INSERT INTO kept VALUES (2)';
      const waits = await cluster.run(primary, 'timeout', '3', ...asPostgres('psql', '-XAtc', commit));
      assert.equal(waits.status, 124, 'a commit did not wait for the frozen standby');
      assert.equal((await record()).counter, counter);
    } finally {
      await cluster.run(sync, 'pkill', '-CONT', '-f', 'postgres: walreceiver');
      await cluster.service(primary, 'start', 'pgcm-supervise');
    }
    await whole();
  });

  it('if etcd loses the entitlement record, nobody is promoted until pgcm adopt recreates it', async () => {
    const primary = await cluster.primary();
    const others = cluster.nodes.filter((node) => node !== primary);
    await cluster.etcdctl('del', '/pgcm/entitlement');
    await cluster.output(primary, 'crm_resource', '--ban', '--resource', 'msPostgresql', '--node', primary);
    await eventually(async () => (await cluster.view(primary)).primary === undefined, {
      limit: 60_000,
      what: 'the cluster has no primary any more',
    });
    await cluster.output(primary, 'crm_resource', '--clear', '--resource', 'msPostgresql', '--node', primary);
    await eventually(async () => (await cluster.view(primary)).standbys.length === 3, {
      limit: 60_000,
      what: 'all three members are standbys',
    });
    const adopt = (): Promise<{ status: number; stderr: string; stdout: string }> =>
      cluster.run(primary, 'pgcm', 'adopt', primary, '--config-file', '/etc/pgcm/config.toml');
    const refused = await adopt();
    assert.equal(refused.status, 3, `${refused.stdout}${refused.stderr}`);
    for (const node of others) await standby(node, 'on');
    await eventually(async () => (await cluster.view(primary)).standbys.length === 1, {
      limit: 60_000,
      what: `PostgreSQL is down on ${others.join(' and ')}`,
    });
    assert.equal(
      (await cluster.view(primary)).primary,
      undefined,
      'a member was promoted without an entitlement record',
    );
    const adopted = await adopt();
    assert.equal(adopted.status, 0, `${adopted.stdout}${adopted.stderr}`);
    await eventually(async () => (await cluster.view(primary)).primary === primary, {
      limit: 60_000,
      what: `${primary} is promoted after pgcm adopt`,
    });
    for (const node of others) await standby(node, 'off');
    await whole();
    await cluster.untilReplayed();
    for (const node of cluster.nodes)
      assert.match(
        await sql(node, 'SELECT count(*) FROM kept'),
        /^[12]$/,
        `${node} has the wrong number of rows`,
      );
    await nextSucceeds(cluster);
  });

  async function standby(node: string, value: 'on' | 'off'): Promise<void> {
    await cluster.output(node, 'crm_attribute', '--node', node, '--name', 'standby', '--update', value);
  }
});

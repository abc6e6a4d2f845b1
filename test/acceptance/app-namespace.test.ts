import assert from 'node:assert/strict';
import { after, before, it } from 'node:test';
import { Load } from '../faults/load.js';
import { Cluster } from './cluster.js';
import { FailoverRun } from './failover-run.js';

// These tests run an application on app01 in its own network namespace, as in a container. The application can reach
// the PgBouncer of app01, but no other host of the cluster.

const host = '172.31.0.1';
const application = ['nsenter', '--net=/run/netns/application', '--'];

let cluster: Cluster;
before(async () => {
  cluster = await Cluster.up('t-app-namespace');
  const commands = [
    'ip netns add application',
    'ip link add to-app type veth peer name eth0 netns application',
    `ip addr add ${host}/24 dev to-app`,
    'ip link set to-app up',
    'ip -n application addr add 172.31.0.2/24 dev eth0',
    'ip -n application link set eth0 up',
  ];
  await cluster.output('app01', 'sh', '-ec', commands.join('\n'));
});
after(() => cluster.down());

it('an application in a network namespace reaches the PgBouncer of its host, but no Postgres node', async () => {
  const psql = (address: string): string[] => [
    ...[...application, 'psql', '-XAtc', 'select 1'],
    `host=${address} port=6432 dbname=app user=app connect_timeout=2`,
  ];
  assert.equal(await cluster.output('app01', ...psql(host)), '1');
  assert.notEqual((await cluster.run('app01', ...psql('10.77.0.11'))).status, 0);
});

for (const round of [1, 2]) {
  it(`an application in a network namespace sees no error during a switchover (${round})`, async () => {
    await cluster.heal();
    const [old, target] = [await cluster.primary(), await cluster.sync()];
    const load = await Load.start(cluster, `container_${round}`, {
      targets: [{ name: 'app01', host, port: 6432, clients: 3 }],
      place: { host: 'app01', through: application },
    });
    try {
      await load.untilAllRun(10_000);
      const run = await FailoverRun.start(cluster.playground, 'client01');
      assert.equal(await run.status(), 0, run.text);
      await load.untilAllRun(10_000);
      await load.stop();
      assert.deepEqual(load.failures(), []);
      assert.deepEqual(await load.lost(), [], 'acknowledged writes are lost');
      assert.ok(load.acks().length > 10, `the clients wrote only ${load.acks().length} rows`);
      assert.notEqual(old, target);
      assert.equal(await cluster.primary(), target);
      await cluster.assertCalm();
    } finally {
      load.kill();
    }
  });
}

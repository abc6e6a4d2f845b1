import assert from 'node:assert/strict';
import { after, before, it } from 'node:test';
import { eventually } from '../support/eventually.js';
import { Cluster } from './cluster.js';
import { backUpEtcd, restoreEtcd } from './etcd-backup.js';
import { FailoverRun } from './failover-run.js';

let cluster: Cluster;
before(async () => {
  cluster = await Cluster.up('t-etcd-restore');
});
after(() => cluster.down());

async function daemons(): Promise<readonly string[]> {
  const supervises = cluster.nodes.map((node) => cluster.pid(node, 'pgcm-supervise'));
  return Promise.all([...supervises, ...cluster.bouncers.map((name) => cluster.pid(name, 'pgcm-proxy'))]);
}

it('a switchover works after etcd is restored from a backup, without restarting any daemon', async () => {
  const primary = await cluster.primary();
  const pids = await daemons();
  const marks = new Map<string, number>();
  for (const name of cluster.bouncers) marks.set(name, await cluster.logMark(name, 'pgcm-proxy'));

  await cluster.untilEtcdLeaderStays();
  const backup = await backUpEtcd(cluster, 'pg01');
  // Raise the revision of etcd far above that of the backup. The restore then makes the revision jump back. The next
  // switchover publishes a new route (the primary's address). This route has a lower revision than the previous route,
  // so it looks outdated. The proxies must accept it anyway.
  const write = 'for i in $(seq 200); do ETCDCTL_API=3 etcdctl put /other $i; done';
  const { status, stderr } = await cluster.playground.exec('pg01', ['sh', '-ec', write], {
    timeoutMs: 180_000,
  });
  assert.equal(status, 0, `etcdctl could not write on pg01: ${stderr}`);
  await cluster.putKey(cluster.addressOf(primary));
  // A proxy can notice the restore only if it has seen a revision that the backup lacks.
  const { kvs } = JSON.parse(await cluster.etcdctl('get', '/master', '-w', 'json')) as {
    kvs: [{ mod_revision: number }];
  };
  for (const [name, mark] of marks) {
    const applied = async (): Promise<boolean> =>
      (await cluster.logSince(name, 'pgcm-proxy', mark)).some(
        ({ event, revision }) => event === 'route.applied' && Number(revision) >= kvs[0].mod_revision,
      );
    await eventually(applied, { every: 100, what: `the proxy of ${name} has applied the newest route` });
  }
  await restoreEtcd(cluster, backup);

  for (const [name, mark] of marks) {
    const noticed = async (): Promise<boolean> =>
      (await cluster.logSince(name, 'pgcm-proxy', mark)).some(({ event }) => event === 'etcd.restored');
    await eventually(noticed, {
      limit: 60_000,
      every: 200,
      what: `the proxy of ${name} has logged that etcd was restored`,
    });
    assert.equal(
      await cluster.leadsTo(name),
      cluster.addressOf(primary),
      `the PgBouncer of ${name} does not point to the primary`,
    );
  }
  await cluster.heal();
  const run = await FailoverRun.start(cluster.playground, 'client01');
  assert.equal(await run.status(), 0, run.text);
  assert.notEqual(await cluster.primary(), primary);
  await cluster.assertCalm();
  assert.deepEqual(await daemons(), pids, 'a daemon was restarted');
});

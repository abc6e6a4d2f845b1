import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { it, type TestContext } from 'node:test';
import { isReportedUp } from '../../src/domain/cluster/published-topology.js';
import { programFile } from '../../src/util/files/package-root.js';
import { eventually, stays } from '../support/eventually.js';
import { NativeCluster } from './native-cluster.js';
import { Writer } from './native-writer.js';
import { startPgBouncer } from './pgbouncer-server.js';
import { clientOf } from './postgres-client.js';
import { becomeServerUser, ServerProcess } from './server-process.js';

becomeServerUser();

// No watchdog can end a process that waits for a hanging disk. The walsenders need no disk, so the standbys stream on.
it('a primary whose pgcm is stuck stays while it commits, and is replaced when its WAL stands still', async (t) => {
  const cluster = await NativeCluster.start(3);
  t.after(() => cluster.remove());
  const stuck = await cluster.primary();
  const writer = await Writer.start(stuck, () => cluster.members, 200);
  t.after(() => writer.stop());
  await writer.writes(5);

  const thaw = stuck.freezePgcm();
  const isKept = async () => {
    const record = await cluster.record();
    return record?.primary === stuck.name && record.claim === undefined;
  };
  try {
    await stays(isKept, 35_000);
    await writer.writes(5);
    assert.ok(isReportedUp(await cluster.topology()), 'a slow login would begin a hold');
    await writer.stop();
    await writer.lostNothing(await cluster.primary(stuck));
  } finally {
    thaw();
  }
  await cluster.isComplete();
  assert.equal(await stuck.role(), 'standby');
});

it('a statement waits for the failover if only the walsenders of the primary still run', async (t) => {
  const cluster = await NativeCluster.start(3);
  t.after(() => cluster.remove());
  const stuck = await cluster.primary();
  await stuck.ask(`CREATE ROLE visitor LOGIN PASSWORD 'visit'`);
  const { pooled, proxy } = await startProxy(t, cluster);
  const client = clientOf({ host: '127.0.0.1', port: pooled.port, user: 'visitor', database: 'postgres' });
  await client.connect();
  t.after(() => client.end());
  const server = async () =>
    (await client.query<{ host: string }>('SELECT host(inet_server_addr()) AS host')).rows[0]?.host;
  assert.equal(await server(), stuck.address);

  const thaw = await stuck.freeze(
    (await stuck.ask('SELECT array_agg(pid) FROM pg_stat_replication')) as number[],
  );
  try {
    const isClaimed = async () => {
      const record = await cluster.record();
      return record?.primary !== stuck.name || record.claim !== undefined;
    };
    await eventually(async () => proxy.output.includes('hold.begin') || isClaimed(), { limit: 60_000 });
    assert.equal(await isClaimed(), false, 'no hold began before the failover');
    assert.equal(await server(), (await cluster.primary(stuck)).address);
  } finally {
    thaw();
  }
});

/** Starts an application host. Its clients and its probe log in as `visitor`. */
async function startProxy(t: TestContext, cluster: NativeCluster) {
  const pooled = await startPgBouncer({ databases: '' });
  t.after(() => pooled.kill().then(() => pooled.stop()));
  const file = (name: string): string => join(pooled.folder, name);
  writeFileSync(file('template'), `[databases]\n* = host={{.Host}}\n${pooled.settings}`);
  writeFileSync(file('users'), '"pgbouncer" "secret"\n"visitor" "visit"\n');
  const options = {
    ...{
      'etcd-endpoints': cluster.etcd.endpoints,
      'http-address': 'off',
      'proxy-socket': file('proxy.sock'),
    },
    ...{ 'pgbouncer-config-file': pooled.iniFile, 'pgbouncer-config-template-file': file('template') },
    ...{ 'pgbouncer-socket-dir': [pooled.folder], 'pgbouncer-port': pooled.port },
    ...{ 'probe-user': 'visitor', 'probe-password': 'visit', 'destroy-sockets': false },
  };
  const lines = Object.entries(options).map(([name, value]) => `${name} = ${JSON.stringify(value)}\n`);
  writeFileSync(file('pgcm.toml'), lines.join(''), { mode: 0o600 });
  const proxy = new ServerProcess(process.execPath, [
    programFile(),
    'proxy',
    '--config-file',
    file('pgcm.toml'),
  ]);
  t.after(() => proxy.end('SIGKILL'));
  // A proxy holds no clients before its probe has had an answer.
  const primary = await cluster.primary();
  const probes = `SELECT count(*)::int FROM pg_stat_activity WHERE usename = 'visitor' AND state = 'idle' AND query <> ''`;
  await eventually(async () => (await primary.ask(probes)) !== 0, { limit: 30_000 });
  return { pooled, proxy };
}

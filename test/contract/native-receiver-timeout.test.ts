import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { NativeCluster } from './native-cluster.js';
import type { NativeMember } from './native-member.js';
import { roles, until } from './native-mistakes.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

describe("wal_receiver_timeout is capped for pgcm's replication, and not for subscriptions", () => {
  let cluster: NativeCluster;
  before(async () => (cluster = await NativeCluster.start(2)));
  after(() => cluster.remove());

  const timeoutOf = (member: NativeMember) => member.ask('SHOW wal_receiver_timeout');
  async function primaryHas(value: string): Promise<void> {
    const { primary, standby } = await roles(cluster);
    await until(cluster, `the primary has ${value}`, async () => (await timeoutOf(primary)) === value);
    await until(cluster, 'the standby has the cap', async () => (await timeoutOf(standby)) === '5s');
  }

  it("the primary has PostgreSQL's default", () => primaryHas('1min'));

  it('also with the postgresql.conf of an earlier release', async () => {
    const { primary } = await roles(cluster);
    const file = join(primary.data, 'postgresql.conf');
    const text = readFileSync(file, 'utf8');
    writeFileSync(file, text.replace(/^wal_sender_timeout = 5s\n/m, '$&wal_receiver_timeout = 5s\n'));
    assert.notEqual(readFileSync(file, 'utf8'), text);
    await primary.ask('SELECT pg_reload_conf()');
    await until(cluster, 'the line is gone', () => Promise.resolve(readFileSync(file, 'utf8') === text));
    await primaryHas('1min');
  });

  it('a value of pgcm config follows the primary, and an old primary starts with the cap', async () => {
    const { primary, standby } = await roles(cluster);
    const { status, stdout, stderr } = await primary.pgcm('config', 'set', 'wal_receiver_timeout=3min');
    assert.equal(status, 0, stdout + stderr);
    await primaryHas('3min');
    await cluster.move(standby);
    await primaryHas('3min');
    for (const { log } of cluster.members) assert.doesNotMatch(JSON.stringify(log), /put back.*wal_receiver/);
  });

  it('a value of ALTER SYSTEM comes back with the promotion', async () => {
    const { standby } = await roles(cluster);
    await standby.ask(`ALTER SYSTEM SET wal_receiver_timeout = '7min'`);
    await standby.ask('SELECT pg_reload_conf()');
    await standby.logs(/put back.*wal_receiver_timeout/);
    await primaryHas('3min');
    await cluster.move(standby);
    await primaryHas('7min');
    assert.doesNotMatch(readFileSync(join(standby.data, 'postgresql.auto.conf'), 'utf8'), /5000ms/);
  });
});

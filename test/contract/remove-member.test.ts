import assert from 'node:assert/strict';
import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { keys } from '../../src/adapters/etcd/stores/keys.js';
import { eventually } from '../support/eventually.js';
import { NativeCluster } from './native-cluster.js';
import type { CommandResult, NativeMember } from './native-member.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

const REMOVED = /pg02 was removed from the cluster with pgcm remove/;

describe('pgcm remove in a native cluster that was set up by hand', () => {
  let cluster: NativeCluster;
  let primary: NativeMember;
  let old: NativeMember;
  let entry: string;
  const entryKey = `${keys.coordination}members/pg02`;
  before(async () => {
    cluster = await NativeCluster.start(2);
    [primary, old] = [cluster.member('pg01'), cluster.member('pg02')];
    entry = await listed();
  });
  after(() => cluster.remove());

  const listed = async (): Promise<string> =>
    (await cluster.etcd.etcdctl(['get', entryKey, '--print-value-only'])).trim();
  const slots = (): Promise<unknown> => primary.ask('SELECT count(*)::int FROM pg_replication_slots');
  const becomes = (what: string, check: () => Promise<boolean>): Promise<void> =>
    eventually(check, { limit: 60_000, every: 100, what });

  async function remove(member: NativeMember): Promise<CommandResult> {
    await member.stop();
    await becomes('the report is gone', async () => (await cluster.report(member)) === undefined);
    return primary.pgcm('remove', member.name);
  }

  async function staysOut(member: NativeMember): Promise<void> {
    const since = member.log.length;
    member.start();
    await member.logs(REMOVED, since);
    await becomes('PostgreSQL has stopped', async () => (await member.processes()).length === 0);
  }

  it('a removed standby whose PostgreSQL still runs loses its connection and its slot', async () => {
    const { status, stderr } = await remove(old);
    assert.equal(status, 0, stderr);
    await becomes('the slot is gone', async () => (await slots()) === 0);
    await becomes('pg02 no longer streams', async () => !(await old.streams()));
    assert.equal(await old.role(), 'standby');
    await primary.ask('CREATE TABLE commits_go_on ()');
  });

  it('pgcm on the removed host stops PostgreSQL, and does not list the host again', async () => {
    await staysOut(old);
    await old.crash();
    await staysOut(old);
    assert.equal(await listed(), '');
    assert.equal(await cluster.report(old), undefined);
  });

  it('a removed host that lists itself, as version 0.1.0 does, is taken off the list and gets no slot', async () => {
    await cluster.etcd.etcdctl(['put', entryKey, entry]);
    await becomes('the entry is gone', async () => {
      assert.equal(await slots(), 0);
      return (await listed()) === '';
    });
  });

  it('a new host takes the name, and the removed host still stays out', async () => {
    await old.crash();
    const successor = cluster.add('pg02');
    successor.start();
    await becomes('the new host streams', () => successor.streams());
    await staysOut(old);
    await old.stop();
    assert.equal(await primary.ask('SELECT count(*)::int FROM pg_stat_replication'), 1);
    assert.ok((await listed()).includes(successor.address));

    // The host was cut off from etcd during its removal, so its pgcm is still running.
    const identity = readFileSync(join(successor.state, 'host'), 'utf8').trim();
    const removal = JSON.stringify({ kind: 'database', name: 'pg02', identity, address: successor.address });
    await cluster.etcd.etcdctl([
      'put',
      `${keys.coordination}hosts/removed/database/pg02/${identity}`,
      removal,
    ]);
    await becomes('PostgreSQL has stopped', async () => (await successor.processes()).length === 0);
    await becomes('the entry is gone', async () => (await listed()) === '');
    await successor.stop();
  });

  it('the removed host joins again after its state directory has been emptied', async () => {
    rmSync(old.state, { recursive: true });
    old.start();
    await becomes('pg02 streams', () => old.streams());
  });

  it('a host stays out even if its entry was missing from the member list when it was removed', async () => {
    await cluster.etcd.etcdctl(['del', entryKey]);
    assert.match((await remove(old)).stderr, /there is no host pg02.*pgcm keeps it out/);
    await staysOut(old);
    assert.equal(await listed(), '');
  });
});

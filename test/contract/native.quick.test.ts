import assert from 'node:assert/strict';
import { after, afterEach, before, describe, it } from 'node:test';
import { keys } from '../../src/adapters/etcd/stores/keys.js';
import { loadConfig } from '../../src/config/load.js';
import { nativeOptions } from '../../src/daemons/supervise/native.js';
import { Member } from '../../src/member/member.js';
import { NativeControl } from '../../src/member/view/native-control.js';
import { Vitals } from '../../src/util/tasks/vitals.js';
import { clusterControlContract, type ControlOnHost } from './cluster-manager-contract.js';
import { closeClients, connect } from './etcd-support.js';
import { NativeCluster } from './native-cluster.js';
import type { NativeMember } from './native-member.js';
import { Writer } from './native-writer.js';
import { becomeServerUser } from './server-process.js';
import { FakeLog } from '../fakes/log.js';
import { eventually, stays } from '../support/eventually.js';
import { firstAttempts } from '../support/first-attempts.js';

becomeServerUser();
const never = new AbortController().signal;

describe('a native cluster', () => {
  let cluster: NativeCluster;
  let writer: Writer | undefined;
  before(async () => {
    cluster = await NativeCluster.prepare();
  });
  after(() => cluster.remove());
  afterEach(() => writer?.stop());

  const startWriter = async (primary: NativeMember): Promise<Writer> => {
    writer = await Writer.start(primary, () => cluster.members);
    return writer;
  };

  it('grows from one member to three while a client writes', async () => {
    const first = await cluster.create();
    assert.equal(await cluster.primary(), first);
    const client = await startWriter(first);
    await client.writes();
    for (const member of [cluster.add(), cluster.add()]) {
      member.start();
      await member.logs(/the base backup of pg01 is complete/);
    }
    await cluster.isComplete();
    await client.writes();
    await client.lostNothing(first);
  });

  describe('the cluster manager', () => {
    const managers = new Map<string, ControlOnHost>();
    const stop = new AbortController();
    let running: readonly Promise<void>[] = [];
    before(async () => {
      for (const member of cluster.members) {
        await member.stop();
        const { config } = await loadConfig({
          ...{ command: 'supervise', env: {}, problems: [], signal: never },
          flags: new Map([['config-file', [member.configFile]]]),
        });
        const identity = { tls: undefined, token: undefined };
        const parts = { identity, tls: undefined, vitals: new Vitals(), log: new FakeLog() };
        const own = new Member(await nativeOptions(config, connect(cluster.etcd), parts));
        const manager = new NativeControl(own);
        running = [...running, own.run(stop.signal)];
        const attempts = (count: number): ReturnType<typeof firstAttempts> => firstAttempts(manager, count);
        managers.set(member.name, Object.assign(manager, { attempts }));
      }
    });
    after(async () => {
      stop.abort();
      await Promise.all(running);
      closeClients();
      for (const member of cluster.members) member.start();
      await cluster.isComplete();
    });

    clusterControlContract(async () => {
      const primary = await cluster.primary();
      const on = (name: string): ControlOnHost => managers.get(name) ?? assert.fail();
      // The cluster managers have just started, and may not have received the state of the members from etcd yet.
      // So wait until each manager sees the primary.
      for (const manager of managers.values()) {
        await eventually(async () => (await manager.look(never)).topology.primary.kind === 'one');
      }
      return { primary: primary.name, others: cluster.others(primary).map(({ name }) => name), on };
    });
  });

  it('kill -9 of the primary: a standby replaces it, and the old primary comes back as a standby', async () => {
    await cluster.isComplete();
    const old = await cluster.primary();
    const client = await startWriter(old);
    await client.writes();
    process.kill(old.postmaster, 'SIGKILL');
    const next = await cluster.primary(old);
    await client.writes();
    await cluster.isComplete();
    assert.equal(await old.role(), 'standby');
    await client.lostNothing(next);
  });

  it('a requested switchover moves the primary', async () => {
    const old = await cluster.primary();
    const { entitled } = (await cluster.record()) ?? assert.fail();
    const target = cluster.others(old).find(({ name }) => entitled.has(name)) ?? assert.fail();
    const client = await startWriter(old);
    await client.writes();
    await cluster.move(target);
    assert.equal(await cluster.primary(old), target);
    await client.writes();
    await cluster.isComplete();
    await client.lostNothing(target);
  });

  it('PostgreSQL keeps running while pgcm supervise restarts', async () => {
    const primary = await cluster.primary();
    const before = cluster.members.map(({ postmaster }) => postmaster);
    const client = await startWriter(primary);
    const restarted = async (members: readonly NativeMember[]): Promise<void> => {
      const known = members.map((member) => ({ member, since: member.log.length }));
      for (const { member } of known) member.start();
      for (const { member, since } of known) await member.logs(/wait: this member is/, since);
    };
    await primary.stop();
    await client.writes();
    await restarted([primary]);
    await Promise.all(cluster.members.map((member) => member.stop('SIGKILL')));
    await client.writes();
    await restarted(cluster.members);
    assert.deepEqual(
      cluster.members.map(({ postmaster }) => postmaster),
      before,
      cluster.story(),
    );
    assert.equal(await cluster.primary(), primary);
    await cluster.isComplete();
    await client.lostNothing(primary);
  });

  it('in maintenance mode, pgcm does not replace a killed primary, and does not start PostgreSQL', async () => {
    const old = await cluster.primary();
    const [other] = cluster.others(old);
    assert.ok(other);
    assert.match((await other.pgcm('maintenance', 'on')).stdout, /maintenance is on/);
    for (const member of cluster.members) await member.logs(/To end this, run: pgcm maintenance off/);
    const standby = other.postmaster;
    await other.stop();
    other.start();
    process.kill(old.postmaster, 'SIGKILL');
    await eventually(async () => (await cluster.report(old))?.state === 'stopped');
    await stays(async () => (await cluster.record())?.primary === old.name, 2_000);
    assert.equal((await old.processes()).length, 0);
    assert.equal(other.postmaster, standby);
    assert.match((await other.pgcm('maintenance', 'off')).stdout, /maintenance is off/);
    await cluster.isComplete();
  });

  it('if etcd loses the entitlement record, no member is promoted until `pgcm adopt` is run', async () => {
    const old = await cluster.primary();
    const client = await startWriter(old);
    await client.writes();
    await client.stop();
    const known = new Map(cluster.members.map((member) => [member, member.log.length]));
    await cluster.etcd.etcdctl(['del', keys.entitlement]);
    for (const [member, since] of known) await member.logs(/etcd has no record. .*: pgcm adopt/, since);
    process.kill(old.postmaster, 'SIGKILL');
    await eventually(async () => (await old.role()) === 'standby', { limit: 60_000 });
    const roles = async (): Promise<readonly unknown[]> =>
      Promise.all(cluster.members.map((member) => member.role()));
    await stays(async () => (await roles()).every((role) => role === 'standby'), 2_000);

    const { status, stdout, stderr } = await old.pgcm('adopt', old.name);
    assert.equal(status, 0, stdout + stderr);
    assert.equal(await cluster.primary(), old);
    await cluster.isComplete();
    await client.lostNothing(old);
  });
});

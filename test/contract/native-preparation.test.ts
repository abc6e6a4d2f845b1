import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { appendFileSync, readdirSync, readFileSync, statSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { EtcdFailoverLock } from '../../src/adapters/etcd/stores/switchover/lock.js';
import { nodeApi } from '../../src/adapters/grpc/client.js';
import type { Mandate } from '../../src/domain/cluster/mandate.js';
import type { CachedRelation, PreparationTask } from '../../src/domain/cluster/preparation.js';
import type { HeldLock } from '../../src/domain/stores.js';
import { FakeLog } from '../fakes/log.js';
import { eventually } from '../support/eventually.js';
import { closeClients, connect, forever } from './etcd-support.js';
import { NativeCluster } from './native-cluster.js';
import type { NativeMember } from './native-member.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

const MB = 2 ** 20;

describe('the preparations for a switchover', () => {
  let cluster: NativeCluster;
  let primary: NativeMember, standby: NativeMember;
  let held: HeldLock;
  let mandate: Mandate;
  before(async () => {
    cluster = await NativeCluster.prepare();
    primary = cluster.add();
    assert.equal((await primary.pgcm('create')).status, 0);
    appendFileSync(join(primary.data, 'postgresql.conf'), 'wal_level = logical\n');
    standby = cluster.add();
    for (const member of [primary, standby]) member.start();
    await cluster.isComplete();
    const holder = { id: randomUUID(), host: 'test', pid: 1, since: new Date().toISOString() };
    held = await new EtcdFailoverLock(connect(cluster.etcd), '/master', new FakeLog()).acquire(
      holder,
      forever,
    );
    mandate = { switchover: holder.id, lockRevision: held.revision };
  });
  after(async () => {
    await held.release(forever);
    closeClients();
    await cluster.remove();
  });

  async function prepare(
    member: NativeMember,
    task: PreparationTask,
    cached: readonly CachedRelation[] = [],
    by = mandate,
  ) {
    const api = nodeApi(`${member.address}:8080`);
    try {
      return (await api.prepareMove?.({ task, cached }, by, 30_000, forever)) ?? assert.fail();
    } finally {
      api.close();
    }
  }

  const room = async () =>
    16 * MB - Number(await primary.ask(`SELECT ((pg_current_wal_insert_lsn() - '0/0') % ${16 * MB})::int`));
  const segment = async (ahead: number) =>
    String(await primary.ask(`SELECT pg_walfile_name(pg_current_wal_lsn() + ${ahead * 16 * MB}::numeric)`));
  const standbysWal = () => readdirSync(join(standby.data, 'pg_wal'));
  const beginSegment = () =>
    primary.ask(`SELECT pg_switch_wal(), pg_logical_emit_message(true, 'test', 'x')`);
  async function untilReplayed(): Promise<void> {
    const position = String(await primary.ask(`SELECT pg_logical_emit_message(true, 'test', 'x')::text`));
    await eventually(
      async () => (await standby.ask(`SELECT pg_last_wal_replay_lsn() >= '${position}'`)) === true,
    );
  }

  it('need the lock', async () => {
    const stale = { ...mandate, switchover: randomUUID() };
    await assert.rejects(prepare(primary, 'fill-rest', [], stale), { code: 'lock-lost' });
  });

  it('leave little of the WAL segment, and have the next one ready on both members', async () => {
    await beginSegment();
    const [present, next] = [await segment(0), await segment(1)];
    await prepare(primary, 'fill-most');
    await primary.ask('CHECKPOINT');
    await untilReplayed();
    assert.ok(!standbysWal().includes(next));
    await prepare(standby, 'ready-wal');
    await prepare(primary, 'fill-rest');
    const left = await room();
    assert.ok(left > 1.35 * MB && left < 1.75 * MB, `${left} bytes are left`);
    assert.equal(await segment(0), present);
    for (const { data } of [primary, standby])
      assert.equal(statSync(join(data, 'pg_wal', next)).size, 16 * MB);
  });

  it("save the standby's slots, unless its restartpoint could take long", async (t) => {
    await standby.ask(`SELECT pg_create_physical_replication_slot('moved', true)::text`);
    t.after(() => standby.ask(`SELECT pg_drop_replication_slot('moved')`));
    const state = () => readFileSync(join(standby.data, 'pg_replslot/moved/state'));
    async function isSavedAfter(segments: number): Promise<boolean> {
      for (let count = 0; count < segments; count += 1) await beginSegment();
      await primary.ask('CHECKPOINT');
      await untilReplayed();
      await standby.ask(`SELECT pg_replication_slot_advance('moved', pg_last_wal_replay_lsn())::text`);
      const earlier = state();
      await prepare(standby, 'ready-wal');
      return !state().equals(earlier);
    }
    assert.equal(await isSavedAfter(1), true);
    assert.equal(await isSavedAfter(5), false);
  });

  it('write nothing that the consumer of a logical slot would receive', async (t) => {
    await beginSegment();
    await primary.ask(`SELECT pg_create_logical_replication_slot('consumer', 'pgoutput')::text`);
    t.after(() => primary.ask(`SELECT pg_drop_replication_slot('consumer')`));
    await prepare(primary, 'fill-rest');
    assert.ok((await room()) > 15 * MB);
  });

  it('remove the future segments that a promotion would remove, but never one with WAL', async () => {
    const names: string[] = [];
    for (let ahead = 1; ahead <= 30; ahead += 1) names.push(await segment(ahead));
    const path = (name = '') => join(standby.data, 'pg_wal', name);
    for (const name of names) {
      appendFileSync(path(name), '');
      truncateSync(path(name), 16 * MB);
    }
    // The stream seems to have reached this file.
    const used = readFileSync(path(names[17]));
    used.writeBigUInt64LE(BigInt(`0x${names[17]?.slice(16)}`) * BigInt(16 * MB), 8);
    writeFileSync(path(names[17]), used);
    const kept = () => names.filter((name) => standbysWal().includes(name));
    await prepare(standby, 'ready-wal');
    assert.deepEqual(kept(), names.slice(0, 23));
    writeFileSync(path(names[17]), Buffer.alloc(16 * MB));
    await prepare(primary, 'ready-wal');
    await prepare(standby, 'ready-wal');
    assert.deepEqual(kept(), names.slice(0, 10));
    await beginSegment();
    await untilReplayed();
  });

  it("list the primary's cache without leaving anything, and let the standby read just those parts", async () => {
    await primary.ask(
      'CREATE TABLE hot WITH (fillfactor = 10) AS SELECT repeat(md5(n::text), 20) FROM generate_series(1, 500) n',
    );
    await untilReplayed();
    const node = Number(await primary.ask(`SELECT pg_relation_filenode('hot')::int`));
    const cached = await prepare(primary, 'list-cache');
    assert.deepEqual(cached.find((one) => one.node === node)?.parts, [0, 1, 2, 3]);
    assert.ok(cached.every((one) => one.node >= 16_384 || !one.parts.includes(0)));
    assert.equal(await primary.ask(`SELECT count(*)::int FROM pg_proc WHERE proname = 'buffers'`), 0);
    await standby.ask('CHECKPOINT');
    assert.deepEqual(await prepare(standby, 'load-cache', cached), []);
  });
});

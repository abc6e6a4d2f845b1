import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { appendFileSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, beforeEach, describe, it, type TestContext } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { parseAddress } from '../../src/domain/address.js';
import { events } from '../../src/domain/events.js';
import { EtcdFailoverLock } from '../../src/adapters/etcd/stores/switchover/lock.js';
import { nodeApi } from '../../src/adapters/grpc/client.js';
import { sendSignal } from '../../src/adapters/postgres/process/processes.js';
import { FakeLog } from '../fakes/log.js';
import { eventually, stays } from '../support/eventually.js';
import { closeClients, connect, forever } from './etcd-support.js';
import { NativeCluster } from './native-cluster.js';
import type { NativeMember } from './native-member.js';
import { becomeServerUser } from './server-process.js';
import { fillSegment, WalArchive } from './wal-archive.js';

becomeServerUser();

/** Long enough for a clean shutdown on a busy machine. */
const AMPLE = 30_000;

describe('a planned switchover of a native cluster', () => {
  let cluster: NativeCluster;
  let archive: WalArchive;
  let old: NativeMember, target: NativeMember, third: NativeMember;
  let rows = 0;
  before(async () => {
    archive = new WalArchive();
    cluster = await NativeCluster.prepare();
    const first = cluster.add();
    assert.equal((await first.pgcm('create')).status, 0);
    // With this delay, only a synchronous commit or a shutdown sends an asynchronous commit to the standbys in time.
    appendFileSync(join(first.data, 'postgresql.conf'), `${archive.settings()}\nwal_writer_delay = 10s\n`);
    for (const member of [first, cluster.add(), cluster.add()]) member.start();
    await cluster.isComplete();
    await first.ask('CREATE TABLE t (n int)');
    await archive.takeBackup(first.folder, 5432);
  });
  after(async () => {
    closeClients();
    await cluster.remove();
    await archive.remove();
  });
  beforeEach(async () => {
    await cluster.isComplete();
    old = await cluster.primary();
    const { entitled } = (await cluster.record()) ?? assert.fail();
    target = cluster.others(old).find(({ name }) => entitled.has(name)) ?? assert.fail();
    third = cluster.others(old).find((member) => member !== target) ?? assert.fail();
  });

  /** Takes the failover lock, and returns the calls that `pgcm failover` would make. */
  async function switchover(t: TestContext, handover: number) {
    const holder = { id: randomUUID(), host: 'test', pid: 1, since: new Date().toISOString() };
    const held = await new EtcdFailoverLock(connect(cluster.etcd), '/master', new FakeLog()).acquire(
      holder,
      forever,
    );
    const mandate = { switchover: holder.id, lockRevision: held.revision, handover };
    const { timeline } = (await cluster.record()) ?? assert.fail();
    const apis = new Map(cluster.members.map((member) => [member, nodeApi(`${member.address}:8080`)]));
    const api = (member: NativeMember) => apis.get(member) ?? assert.fail();
    t.after(async () => {
      await held.release(forever);
      for (const one of apis.values()) one.close();
    });
    return {
      prepare: ({ name }: NativeMember, timeout = AMPLE) =>
        api(old).prepareTarget({ member: name, timeout }, mandate, forever),
      migrate: ({ name }: NativeMember, via = old) => api(via).migrate(name, mandate, AMPLE, forever),
      withdraw: () => api(third).unmigrate(mandate, AMPLE, forever),
      async finish(next: NativeMember) {
        assert.equal(await cluster.primary(old), next, cluster.story());
        await this.withdraw();
        const primary = { name: next.name, address: parseAddress(next.address) };
        return api(old).rejoin({ primary, timeline: timeline + 1, timeout: 60_000 }, mandate, forever);
      },
    };
  }

  async function commitAsynchronously(): Promise<void> {
    await old.ask(`INSERT INTO t SELECT length(set_config('synchronous_commit', 'off', true))`);
    rows += 1;
  }

  /** Writes and flushes WAL until PostgreSQL ends the session, as autovacuum would. */
  async function writeInBackground(): Promise<void> {
    const client = old.client();
    await client.connect();
    await client.query('SET synchronous_commit = local');
    void (async () => {
      for (;;)
        await Promise.all([client.query(`SELECT pg_logical_emit_message(true, 'job', 'x')`), delay(3)]);
    })().catch(() => client.end());
  }

  /**
   * Commits asynchronously without a pause, like clients that bypass PgBouncer. One keeps its session, and one logs in
   * for each commit.
   * @returns a function that stops them, and returns the acknowledged rows that a member lacks
   */
  async function commitDirectly(): Promise<(member: NativeMember) => Promise<unknown>> {
    await old.ask('DROP TABLE IF EXISTS direct; CREATE TABLE direct (n serial)');
    const insert = 'INSERT INTO direct DEFAULT VALUES RETURNING n';
    const acknowledged: unknown[] = [];
    const write = async (commits: number): Promise<void> => {
      const client = old.client();
      try {
        await client.connect();
        await client.query('SET synchronous_commit = off');
        for (let count = 0; count < commits; count += 1)
          acknowledged.push((await client.query<{ n: number }>(insert)).rows[0]?.n);
      } finally {
        await client.end();
      }
    };
    const writers = [Infinity, 1].map(async (commits) => {
      for (;;) await write(commits);
    });
    const ended = Promise.allSettled(writers);
    await eventually(() => acknowledged.length > 20);
    return async (member) => {
      await ended;
      return member.ask(`SELECT count(*)::int FROM (
        SELECT unnest('{${acknowledged.join()}}'::int[]) EXCEPT SELECT n FROM direct) AS lost`);
    };
  }

  async function freeze(t: TestContext, member: NativeMember, title: string): Promise<() => void> {
    const { pid } =
      (await member.processes()).find(({ pid }) =>
        readFileSync(`/proc/${pid}/cmdline`, 'utf8').includes(title),
      ) ?? assert.fail();
    sendSignal(pid, 'SIGSTOP');
    const thaw = () => void sendSignal(pid, 'SIGCONT');
    t.after(thaw);
    return thaw;
  }

  const repairs = () =>
    cluster.members.flatMap(({ log }) => log.filter(({ event }) => event === events.nativeRepaired));
  const count = (member: NativeMember) => member.ask('SELECT count(*)::int FROM t');
  const clean = { kind: 'streaming', already: false, wasClean: true };

  it('loses no asynchronous commit, and needs no repair although the primary keeps writing', async (t) => {
    const run = await switchover(t, AMPLE);
    await writeInBackground();
    assert.equal(await run.prepare(target), 'ready');
    await commitAsynchronously();
    await run.migrate(target);
    assert.deepEqual(await run.finish(target), clean);
    await cluster.isComplete();
    assert.equal(await count(target), rows);
    assert.deepEqual(repairs(), []);
  });

  it('makes an asynchronous standby the target, and accepts the request through any member', async (t) => {
    const run = await switchover(t, AMPLE);
    await assert.rejects(run.migrate(third), /not a synchronous standby/);
    assert.equal(await run.prepare(third), 'ready');
    await commitAsynchronously();
    await eventually(async () => (await cluster.record())?.entitled.has(third.name) === true);
    await run.migrate(third, target);
    assert.deepEqual(await run.finish(third), clean);
    assert.equal(await count(third), rows);
  });

  it('leaves no gap in the archive', async () => {
    await archive.gets(await fillSegment(old));
    rows += 1;
    assert.equal(await archive.restore('SELECT count(*)::int FROM t'), rows);
  });

  it('is not held up by a receiver that does not read', async (t) => {
    const run = await switchover(t, 4_000);
    await run.prepare(target);
    await freeze(t, third, 'walreceiver');
    await old.ask(`SELECT pg_logical_emit_message(true, 'fills the socket', repeat('x', 30000000))::text`);
    await run.migrate(target);
    assert.deepEqual(await run.finish(target), clean);
  });

  it('does not report a target as ready before it has replayed its WAL', async (t) => {
    const run = await switchover(t, AMPLE);
    const thaw = await freeze(t, target, 'startup');
    assert.equal(await run.prepare(target, 1_000), 'replaying');
    thaw();
    assert.equal(await run.prepare(target), 'ready');
  });

  it('loses no asynchronous commit if the shutdown hangs, and says that it was not clean', async (t) => {
    const run = await switchover(t, 500);
    await run.prepare(target);
    await commitAsynchronously();
    await freeze(t, old, 'checkpointer');
    await run.migrate(target);
    // The checkpoint has never begun.
    const cut = { during: 'exits', written: 0 };
    assert.deepEqual(await run.finish(target), { kind: 'streaming', already: false, cut });
    assert.equal(await count(target), rows);
  });

  for (const via of ['the primary', 'another member'])
    it(`loses no commit of a direct client if the shutdown hangs after a request to ${via}`, async (t) => {
      const run = await switchover(t, 2_000);
      await run.prepare(target);
      const lostOn = await commitDirectly();
      await freeze(t, old, 'checkpointer');
      await run.migrate(target, via === 'the primary' ? old : third);
      assert.equal((await run.finish(target)).kind, 'streaming');
      assert.equal(await lostOn(target), 0);
    });

  it('loses no commit of a direct client if the backend of another one does not exit', async (t) => {
    const run = await switchover(t, 2_000);
    await run.prepare(target);
    const stuck = old.client();
    await stuck.connect();
    t.after(() => stuck.end());
    const [row] = (await stuck.query<{ pid: number }>('SELECT pg_backend_pid() AS pid')).rows;
    sendSignal(row?.pid ?? assert.fail(), 'SIGSTOP');
    const lostOn = await commitDirectly();
    await run.migrate(target);
    assert.equal((await run.finish(target)).kind, 'streaming');
    assert.equal(await lostOn(target), 0);
  });

  it('is cancelled if the last commits of a direct client cannot reach the target', async (t) => {
    const run = await switchover(t, 2_000);
    const { timeline } = (await cluster.record()) ?? assert.fail();
    await run.prepare(target);
    const lostOn = await commitDirectly();
    const sender = await old.ask(
      `SELECT pid FROM pg_stat_replication WHERE application_name = '${target.name}'`,
    );
    // While pgcm is frozen, the clients go on between the request and the shutdown.
    const thaw = old.freezePgcm();
    t.after(thaw);
    await run.migrate(target, third);
    sendSignal(Number(sender), 'SIGSTOP');
    t.after(() => sendSignal(Number(sender), 'SIGCONT'));
    await delay(100);
    thaw();
    await old.logs(/so it has cancelled the switchover/);
    // The walsender then gets its SIGTERM before it can send anything.
    await delay(500);
    sendSignal(Number(sender), 'SIGCONT');
    await eventually(async () => ((await cluster.record())?.timeline ?? 0) > timeline, {
      limit: 60_000,
    }).catch(() => assert.fail(cluster.story()));
    assert.equal(await lostOn(await cluster.primary()), 0, cluster.story());
  });

  it('says if the shutdown was cut short in its checkpoint, and how much that had written', async (t) => {
    const run = await switchover(t, 6_000);
    await old.ask(`CREATE UNLOGGED TABLE staging WITH (fillfactor = 10) AS
      SELECT repeat('x', 420) FROM generate_series(1, 10000)`);
    await run.prepare(target);
    const pid = Number(await old.ask(`SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'`));
    const written = (): number => Number(/wchar: (\d+)/.exec(readFileSync(`/proc/${pid}/io`, 'utf8'))?.[1]);
    const before = written();
    const migrating = run.migrate(target);
    await eventually(() => written() > before + 2 ** 20, { every: 1 });
    sendSignal(pid, 'SIGSTOP');
    await migrating;
    const outcome = await run.finish(target);
    assert.ok(outcome.kind === 'streaming' && outcome.cut !== undefined);
    assert.deepEqual([outcome.cut.during, outcome.cut.written > 2 ** 20], ['checkpoint', true]);
  });

  it('returns to the old primary if the promotion hangs, and that promotion is never confirmed', async (t) => {
    const run = await switchover(t, 2_000);
    const { timeline } = (await cluster.record()) ?? assert.fail();
    await run.prepare(target);
    await commitAsynchronously();
    const thaw = await freeze(t, target, 'startup');
    await run.migrate(target);
    await eventually(async () => ((await cluster.record())?.timeline ?? 0) > timeline, {
      limit: 60_000,
    }).catch(() => assert.fail(cluster.story()));
    assert.equal(await cluster.primary(), old);
    await run.withdraw();
    thaw();
    await cluster.isComplete();
    await stays(async () => (await cluster.record())?.primary === old.name, 500);
    assert.equal(await count(old), rows);
  });

  it('ignores a request that arrives after its withdrawal', async (t) => {
    const run = await switchover(t, AMPLE);
    await run.withdraw();
    await assert.rejects(run.migrate(target), /already withdrawn its request/);
    assert.equal(await cluster.primary(), old);
  });
});

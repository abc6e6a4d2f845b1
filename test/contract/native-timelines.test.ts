import assert from 'node:assert/strict';
import { appendFileSync, existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { readKnownPast } from '../../src/adapters/postgres/data/known-past-file.js';
import { historyName } from '../../src/adapters/postgres/wal/timeline-history.js';
import { eventually } from '../support/eventually.js';
import { NativeCluster } from './native-cluster.js';
import type { NativeMember } from './native-member.js';
import { becomeServerUser } from './server-process.js';
import { fillSegment, WalArchive } from './wal-archive.js';

becomeServerUser();

const patiently = { limit: 90_000, every: 100 };

describe("a member whose timeline is not the cluster's, although the record may seem to say so", () => {
  let cluster: NativeCluster;
  let archive: WalArchive;
  let [old, sync, other] = [] as unknown as [NativeMember, NativeMember, NativeMember];

  beforeEach(async () => {
    archive = new WalArchive();
    cluster = await NativeCluster.prepare();
    old = cluster.add();
    assert.equal((await old.pgcm('create')).status, 0);
    appendFileSync(
      join(old.data, 'postgresql.conf'),
      `${archive.settings({ restores: false })}\nwal_keep_size = 0\n`,
    );
    for (const member of [old, cluster.add(), cluster.add()]) member.start();
    await cluster.isComplete();
    await old.ask('CREATE TABLE t (n int)');
    for (const member of cluster.members) await hasNoted(member);
    const { entitled } = (await cluster.record()) ?? assert.fail();
    sync = cluster.others(old).find(({ name }) => entitled.has(name)) ?? assert.fail();
    other = cluster.others(old).find((member) => member !== sync) ?? assert.fail();
    archive.set('failing');
  });
  afterEach(async () => {
    await cluster.remove();
    await archive.remove();
  });

  async function hasNoted({ state, data }: NativeMember): Promise<void> {
    const noted = async (): Promise<unknown> =>
      (await readKnownPast({ stateDirectory: state, dataDirectory: data }))?.counter;
    await eventually(async () => (await noted()) === (await cluster.record())?.counter, patiently);
  }

  /** A clean shutdown leaves both standbys with the same WAL. */
  async function loseOldPrimary(): Promise<void> {
    await Promise.all(cluster.members.map((member) => member.stop()));
    archive.set('working');
    process.kill(old.postmaster, 'SIGINT');
    await eventually(() => old.postmaster === 0, patiently);
    archive.set('failing');
  }

  async function promoteByHand(member: NativeMember): Promise<void> {
    await member.ask(`ALTER SYSTEM SET synchronous_standby_names = ''`);
    await member.ask('SELECT pg_reload_conf()');
    await member.ask('SELECT pg_promote(false)');
    await eventually(async () => (await member.role()) === 'primary', patiently);
  }

  async function requireTwins(one: NativeMember, primary: NativeMember): Promise<void> {
    const timeline = Number.parseInt(
      String(await primary.ask('SELECT left(pg_walfile_name(pg_current_wal_lsn()), 8)')),
      16,
    );
    const [own, theirs] = [one, primary].map(({ data }) =>
      readFileSync(join(data, 'pg_wal', historyName(timeline)), 'utf8'),
    );
    assert.equal(own, theirs);
  }

  async function adopt(member: NativeMember): Promise<void> {
    await eventually(async () => (await member.pgcm('adopt', member.name)).status === 0, {
      ...patiently,
      every: 1_000,
    });
    member.start();
  }

  const hasRows = (member: NativeMember, table: string, rows: number): Promise<unknown> =>
    eventually(
      async () => (await member.ask(`SELECT count(*)::int FROM ${table}`).catch(() => -1)) === rows,
      patiently,
    );

  async function keepsOrders(member: NativeMember, primary: NativeMember, loss: RegExp): Promise<void> {
    await member.logs(loss);
    await hasRows(member, 'orders', 100);
    const isReported = async (): Promise<boolean> => {
      const { status, stdout } = await primary.pgcm('status');
      return status === 1 && loss.test(stdout.replaceAll(/\s+/g, ' '));
    };
    await eventually(isReported, { ...patiently, every: 1_000 });
  }

  const takeOrders = (member: NativeMember): Promise<unknown> =>
    member.ask('CREATE TABLE orders AS SELECT generate_series(1, 100)');

  const goOn = (member: NativeMember): Promise<unknown> =>
    member.ask('CREATE TABLE later AS SELECT generate_series(1, 20000)');

  it('two promotions by hand: the first keeps its commits after a switchover, and its WAL stays out of the archive', async () => {
    await loseOldPrimary();
    await promoteByHand(sync);
    await takeOrders(sync);
    const foreign = await fillSegment(sync);
    await sync.crash();
    await promoteByHand(other);
    await requireTwins(sync, other);
    await goOn(other);
    await adopt(other);
    old.start();
    await eventually(async () => (await cluster.record())?.entitled.has(old.name) === true, patiently);
    await cluster.move(old);
    archive.set('working');

    sync.start();
    const loss = new RegExp(`${sync.name} has 2 commits that the cluster lacks`);
    await keepsOrders(sync, old, loss);
    const rebuild = await old.pgcm('rebuild', sync.name);
    assert.equal(rebuild.status, 3);
    assert.match(rebuild.stdout + rebuild.stderr, loss);
    await hasRows(sync, 'orders', 100);
    const own = readFileSync(join(sync.data, 'pg_wal', foreign));

    assert.equal((await sync.pgcm('recover-data', 'give-up')).status, 0);
    await cluster.isComplete();
    await hasRows(sync, 'later', 20_000);
    assert.equal(await sync.ask(`SELECT to_regclass('orders')`), null);
    await archive.gets(await fillSegment(old));
    assert.ok(!archive.names().includes(foreign) || !readFileSync(join(archive.files, foreign)).equals(own));
  });

  it('one by pgcm, then one by hand: the first primary and its standby keep their commits, also if the WAL to compare is gone', async () => {
    await loseOldPrimary();
    // Otherwise it would get the new timeline through the old primary.
    await other.ask(`ALTER SYSTEM SET primary_conninfo = ''`);
    await other.ask('SELECT pg_reload_conf()');
    for (const member of [sync, old]) {
      member.start();
      assert.equal(await cluster.primary(old), sync);
    }
    await takeOrders(sync);
    await hasRows(old, 'orders', 100);
    for (const member of [sync, old]) await hasNoted(member);
    await Promise.all([sync.crash(), old.crash()]);
    await promoteByHand(other);
    await requireTwins(sync, other);
    await goOn(other);
    await adopt(other);

    sync.start();
    await keepsOrders(sync, other, new RegExp(`${sync.name} has 1 commit that the cluster lacks`));
    archive.set('working');
    const compared = await fillSegment(other);
    await eventually(async () => {
      await other.ask('SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots');
      await archive.gets(await fillSegment(other));
      await other.ask('CHECKPOINT');
      return !existsSync(join(other.data, 'pg_wal', compared));
    }, patiently);
    old.start();
    await keepsOrders(
      old,
      other,
      new RegExp(`${old.name} may have commits that the cluster lacks: two promotions may have used`),
    );
  });

  it('one by hand that nobody adopts, then one by pgcm: the first keeps its commits', async () => {
    await loseOldPrimary();
    await promoteByHand(other);
    await takeOrders(other);
    await other.crash();
    sync.start();
    assert.equal(await cluster.primary(), sync);
    await requireTwins(other, sync);
    await goOn(sync);
    other.start();
    await keepsOrders(other, sync, new RegExp(`${other.name} has 1 commit that the cluster lacks`));
  });

  it('an older copy of etcd promotes a stale standby: the primary keeps its commits', async () => {
    const backup = await cluster.etcd.save();
    const thaw = await sync.freeze();
    await eventually(async () => (await cluster.record())?.entitled.has(sync.name) === false, patiently);
    await takeOrders(old);
    await hasNoted(old);
    const { counter } = (await cluster.record()) ?? assert.fail();
    await Promise.all([old.crash(), other.crash()]);
    await sync.stop('SIGKILL');
    await cluster.etcd.restore(backup);
    thaw();
    sync.start();
    assert.equal(await cluster.primary(), sync);
    assert.ok(((await cluster.record())?.counter ?? 0) >= counter);
    old.start();
    await keepsOrders(old, sync, new RegExp(`${old.name} has 1 commit that the cluster lacks`));
  });

  it('without a commit of the first, all members rejoin by themselves', async () => {
    await loseOldPrimary();
    await promoteByHand(sync);
    await sync.crash();
    await promoteByHand(other);
    await requireTwins(sync, other);
    await goOn(other);
    await adopt(other);
    archive.set('working');
    for (const member of [old, sync]) member.start();
    await cluster.isComplete();
    for (const member of [old, sync]) await hasRows(member, 'later', 20_000);
  });
});

import assert from 'node:assert/strict';
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { after, before, beforeEach, describe, it } from 'node:test';
import { running } from '../../src/domain/operations/operation.js';
import { EtcdCoordinationStore } from '../../src/adapters/etcd/stores/cluster/coordination-store.js';
import { FakeLog } from '../fakes/log.js';
import { eventually } from '../support/eventually.js';
import { closeClients, connect } from './etcd-support.js';
import { BackedUp, ROWS, type Mark } from './native-backed-up.js';
import { NativeCluster } from './native-cluster.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

describe('a restore of the whole cluster', () => {
  let site: BackedUp;
  let [early, late] = [] as unknown as [Mark, Mark];
  before(async () => {
    site = await BackedUp.start();
    mkdirSync(site.repository);
    await site.pgcm(0, 'config', 'set', 'work_mem=7MB', 'hba=host all visitor all reject');
    await site.pgcm(0, 'backup', 'setup', site.repository, '--encrypt', '--verify-every', '0');
    await site.until('there is a backup', ({ backups }) =>
      backups.some(({ endedAt }) => Date.parse(endedAt) < Date.now()),
    );
    early = await site.mark();
    await site.pgcm(0, 'failover');
    late = await site.mark();
  });
  after(async () => {
    closeClients();
    await site.remove();
  });
  beforeEach(() => site.cluster.isComplete());

  async function allHave(rows: unknown): Promise<void> {
    await site.cluster.isComplete();
    for (const member of site.cluster.members)
      await eventually(async () => (await member.ask(ROWS)) === rows, {
        limit: 30_000,
        what: `${member.name} has ${String(rows)}`,
      });
  }
  const kept = (): string[] =>
    site.cluster.members.flatMap(({ data }) =>
      readdirSync(dirname(data)).filter((name) => /pgcm-(kept|restore)/.test(name)),
    );

  it('needs a confirmation, and a time that the backups reach, before anything stops', async () => {
    const postmasters = site.cluster.members.map(({ postmaster }) => postmaster);
    assert.match(
      await site.pgcm(3, 'restore', '--to', early.time),
      /lose every commit after that[^]*Add --yes/,
    );
    assert.match(await site.pgcm(3, 'restore', '--to', '2020-01-01T00:00Z', '--yes'), /backups reach from/);
    assert.match(await site.pgcm(3, 'restore', '--to', 'point:unknown', '--yes'), /the archive ends before/);
    assert.deepEqual([site.cluster.members.map(({ postmaster }) => postmaster), kept()], [postmasters, []]);
  });

  it('takes all members back, makes a new backup, and can be undone', async () => {
    const present = await site.sql(ROWS);
    await site.sql('CREATE UNLOGGED TABLE cache AS SELECT 1');
    assert.match(
      await site.pgcm(0, 'restore', '--to', early.time, '--yes'),
      /Unlogged tables lose their rows/,
    );
    await allHave(early.rows);
    await site.until(
      'there is a new full backup',
      ({ backups }) => backups.filter(({ isFull }) => isFull).length === 2,
    );
    await site.pgcm(0, 'backup', 'verify');
    await site.pgcm(0, 'restore', '--undo', '--yes');
    await allHave(present);
    assert.equal(await site.sql('SELECT count(*)::int FROM cache'), 0);
    await site.until('there is a third full backup', ({ backups }) => backups.length === 3);
    await site.pgcm(0, 'backup', 'verify');
  });

  it('can be corrected if it went back too far', async () => {
    await site.pgcm(0, 'restore', '--to', early.time, '--yes');
    const onNewLine = await site.mark();
    await site.pgcm(0, 'restore', '--to', late.time, '--yes');
    await allHave(late.rows);
    assert.equal(await site.askCopy(onNewLine.time), onNewLine.rows);
    assert.notDeepEqual(kept(), []);
    await site.pgcm(0, 'restore', '--discard', '--yes');
    assert.deepEqual(kept(), []);
    assert.match(await site.pgcm(3, 'restore', '--undo', '--yes'), /no restore to undo/);
  });

  for (const phase of ['prepare', 'halt', 'swap', 'start']) {
    it(`goes on after a crash of the restoring host in the phase ${phase}, and keeps the old data`, async () => {
      const { time, rows } = await site.mark();
      const [present, ended] = [await site.sql(ROWS), new AbortController()];
      const store = new EtcdCoordinationStore(
        connect(site.cluster.etcd),
        { pollInterval: 60_000, getTimeout: 5_000 },
        new FakeLog(),
      );
      let crash: Promise<void> | undefined;
      const following = store.follow(({ operations }) => {
        const operation = running(operations);
        if (operation?.kind !== 'restore' || operation.phase !== phase) return;
        const member = site.cluster.member(operation.to);
        crash ??= member.crash().then(() => member.start());
      }, ended.signal);
      await site.pgcm(0, 'restore', '--to', time, '--yes').finally(() => ended.abort());
      await Promise.all([following, crash ?? assert.fail(`there was no phase ${phase}`)]);
      await allHave(rows);
      await site.pgcm(0, 'restore', '--undo', '--yes');
      await allHave(present);
      await site.pgcm(0, 'restore', '--discard', '--yes');
      await site.pgcm(0, 'backup', 'now');
      await site.sql('SELECT pg_sleep(1.5)');
    });
  }

  it('builds a new cluster from the kit when all hosts and etcd are gone', async () => {
    await site.mark();
    const [kit, rows] = [join(site.folder, 'kit.json'), await site.sql(ROWS)];
    writeFileSync(kit, `\uFEFF${(await site.pgcm(0, 'backup', 'kit')).replaceAll('\n', '\r\n')}`);
    assert.equal(await site.askCopy('latest'), rows);
    for (const member of site.cluster.members) await member.crash();
    const fresh = await NativeCluster.prepare();
    try {
      const first = fresh.add();
      assert.match((await first.pgcm('create', '--from-backup', kit)).stderr, /may still run/);
      const { status, stderr } = await first.pgcm('create', '--from-backup', kit, '--force');
      assert.equal(status, 0, stderr);
      first.start();
      await fresh.primary();
      fresh.add().start();
      await fresh.isComplete();
      for (const member of fresh.members)
        assert.deepEqual([await member.ask(ROWS), await member.ask('SHOW work_mem')], [rows, '7MB']);
      assert.match((await first.pgcm('config', 'list')).stdout, /host all visitor all reject/);
      for (const action of ['now', 'verify'])
        assert.match((await first.pgcm('backup', action)).stdout, /^Done/m, fresh.story());
    } finally {
      await fresh.remove();
    }
  });
});

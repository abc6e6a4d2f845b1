import assert from 'node:assert/strict';
import { chmodSync, mkdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { eventually } from '../support/eventually.js';
import { becomeServerUser } from './server-process.js';
import { besideData, CONTENT, NEW, OLD, UpgradedCluster, VERSION } from './upgraded-cluster.js';

becomeServerUser();

/** PostgreSQL 17 has no such column. */
const OUTDATED_VIEW = 'CREATE VIEW gone AS SELECT checkpoints_timed FROM pg_stat_bgwriter';

describe(`an upgrade from PostgreSQL ${OLD} to ${NEW}`, () => {
  let site: UpgradedCluster;
  before(async () => (site = await UpgradedCluster.start({ lacking: 'pg03' })));
  after(() => site.remove());

  it('lists all obstacles at once, and changes nothing', async () => {
    const { cluster } = site;
    await cluster.member('pg02').ask('ALTER SYSTEM SET old_snapshot_threshold = -1');
    await site.sql(OUTDATED_VIEW);
    const said = await site.upgrade(3, '--dry-run');
    assert.match(said, new RegExp(`pg03: PostgreSQL ${NEW} is not installed`));
    assert.match(said, /pg02: PostgreSQL \d+ has no setting old_snapshot_threshold/);
    assert.match(said, /pg01: .*rejects VIEW gone: .*checkpoints_timed/);
    assert.deepEqual(cluster.members.flatMap(besideData), []);
    cluster.member('pg03').addPrograms(NEW);
    await cluster.member('pg02').ask('ALTER SYSTEM RESET old_snapshot_threshold');
    await site.sql('DROP VIEW gone');
  });

  it('names in-place tablespaces, columns that pg_upgrade rejects, and a pause that would be too long', async () => {
    const client = (await site.cluster.primary()).client();
    await client.connect();
    await client.query('SET allow_in_place_tablespaces = on');
    await client.query(`CREATE TABLESPACE fast LOCATION ''`);
    await client.end();
    assert.match(
      await site.upgrade(3, '--dry-run'),
      /pg01: these tablespaces have no absolute path: fast\. Move/,
    );
    await site.sql('DROP TABLESPACE fast');
    await site.sql('CREATE TABLE legacy (handler regproc)');
    const found = await site.upgrade(3, '--dry-run');
    await site.sql('DROP TABLE legacy');
    assert.match(found, /reg\* data types in user tables\. You can drop .*public\.legacy\.handler/);
    const said = await site.pgcm(3, 'upgrade', '--to', NEW, '--max-pause', '1s');
    assert.match(said, /the limit is 1\.0 s\. If they can wait longer, add --max-pause \d+s/);
  });

  it('undoes an upgrade that fails in the pause, without an error for clients', async () => {
    const content = await site.sql(CONTENT);
    const upgrading = site.upgrade(4);
    const primary = await site.cluster.primary();
    await eventually(() => besideData(primary).includes('data.pgcm-upgrade'), { limit: 300_000, every: 20 });
    // The rehearsal is over, so only the real pg_upgrade meets this view.
    await primary.ask(OUTDATED_VIEW);
    assert.match(await upgrading, /Going back to the old version.\n( {2}.*\n)*Undone: .*rejects VIEW gone/);
    await site.noticedNothing();
    await site.allRun(OLD, content);
    await site.sql('DROP VIEW gone');
    assert.deepEqual(site.cluster.members.flatMap(besideData), []);
  });

  it('upgrades while a client writes, and can go back to the reserve', async () => {
    const content = await site.sql(CONTENT);
    assert.match(await site.upgrade(0), /ALTER EXTENSION amcheck UPDATE[^]*pg0\d is stopped/);
    await site.noticedNothing();
    assert.equal(await site.sql(VERSION), NEW);
    assert.match(await site.pgcm(0, 'status'), new RegExp(`keeps PostgreSQL ${OLD} as a reserve`));
    const [reserve = ''] = /pg0\d(?= keeps)/.exec(await site.pgcm(0, 'status')) ?? [];
    assert.match(await site.pgcm(3, 'rebuild', reserve), /keeps the old version/);
    await site.stopWriting();
    await site.sql('DELETE FROM bulk');
    assert.match(await site.pgcm(3, 'upgrade', '--back'), /lose every commit since the upgrade/);
    await site.pgcm(0, 'config', 'set', 'transaction_timeout=1h');
    assert.match(
      await site.pgcm(3, 'upgrade', '--back', '--yes'),
      /old version rejects .*transaction_timeout/,
    );
    await site.pgcm(0, 'config', 'unset', 'transaction_timeout');
    await site.pgcm(0, 'upgrade', '--back', '--yes');
    await site.allRun(OLD, content);
    await site.pgcm(0, 'upgrade', '--finish');
    assert.deepEqual(site.cluster.members.flatMap(besideData), []);
  });
});

describe('an upgrade of members whose configuration is outside their data', () => {
  let site: UpgradedCluster;
  before(async () => {
    site = await UpgradedCluster.start({ isOutside: true });
  });
  after(() => site.remove());

  it('moves it, also if the upgrade is undone, and can go back to the reserve', async () => {
    const content = await site.sql(CONTENT);
    const { members } = site.cluster;
    const ownSettings = (): Promise<unknown[]> =>
      Promise.all(members.map((one) => one.ask('SHOW site.member')));
    const upgrading = site.upgrade(4);
    const primary = await site.cluster.primary();
    await eventually(() => besideData(primary).includes('data.pgcm-upgrade'), { limit: 300_000, every: 20 });
    await primary.ask(OUTDATED_VIEW);
    assert.match(await upgrading, /the upgrade\s+moves[^]*Undone: /);
    await site.noticedNothing();
    await site.allRun(OLD, content);
    assert.deepEqual(await ownSettings(), ['pg01', 'pg02', 'pg03']);
    await site.sql('DROP VIEW gone');
    await site.upgrade(0);
    await site.noticedNothing();
    await site.stopWriting();
    await site.pgcm(0, 'upgrade', '--back', '--yes');
    await site.allRun(OLD, content);
    assert.deepEqual(await ownSettings(), ['pg01', 'pg02', 'pg03']);
    for (const member of members)
      assert.equal(await member.ask('SHOW hba_file'), join(member.data, 'pg_hba.conf'));
  });
});

describe('an upgrade of two members', () => {
  let site: UpgradedCluster;
  before(async () => (site = await UpgradedCluster.start({ members: 2 })));
  after(() => site.remove());

  it('has no reserve, and keeps the files and the permissions of each member', async () => {
    const content = await site.sql(CONTENT);
    for (const { data, name } of site.cluster.members) {
      mkdirSync(join(data, 'conf.d'));
      writeFileSync(join(data, 'conf.d/own.conf'), name);
      chmodSync(data, 0o750);
    }
    assert.match(await site.upgrade(0), /only a backup leads back/);
    await site.noticedNothing();
    await site.allRun(NEW, content);
    assert.match(await site.pgcm(3, 'upgrade', '--back', '--yes'), /only a backup leads back/);
    await site.pgcm(0, 'upgrade', '--finish');
    for (const member of site.cluster.members) {
      assert.equal(readFileSync(join(member.data, 'conf.d/own.conf'), 'utf8'), member.name);
      assert.deepEqual([statSync(member.data).mode & 0o777, besideData(member)], [0o750, []]);
    }
  });
});

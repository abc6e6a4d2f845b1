import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { eventually } from '../support/eventually.js';
import { followerHost, pgcm } from './follower-host.js';
import { NativeCluster } from './native-cluster.js';
import type { NativeMember } from './native-member.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

const ROWS = 'SELECT count(*) FROM t';

describe('a follower', () => {
  const folder = mkdtempSync('/tmp/pgcm-follower-');
  const repository = join(folder, 'repository');
  const kit = join(folder, 'kit.json');
  let source: NativeCluster, far: NativeCluster, primary: NativeMember, follower: NativeMember;
  const { read, crash, follow, says, answers } = followerHost(() => follower, kit);

  before(async () => {
    mkdirSync(repository);
    source = await NativeCluster.prepare();
    far = await NativeCluster.prepare();
    follower = far.add('far1');
    primary = await source.create();
    await source.primary();
    await primary.ask('CREATE TABLE t (n int); CREATE TABLE precious AS SELECT 7 AS n');
    await pgcm(primary, 0, 'backup', 'setup', repository, '--verify-every', '0', '--encrypt');
    await pgcm(primary, 0, 'backup', 'now');
    writeFileSync(kit, await pgcm(primary, 0, 'backup', 'kit'));
  });
  after(async () => {
    await crash();
    await Promise.all([source.remove(), far.remove()]);
    rmSync(folder, { recursive: true });
  });

  /** Commits a row, and archives it. @returns the path of its segment */
  async function archiveRow() {
    await primary.ask('INSERT INTO t VALUES (1)');
    const name = String(await primary.ask('SELECT pg_walfile_name(pg_switch_wal())'));
    const find = () =>
      execFileSync('find', [repository, '-name', `${name}-*.zst`], { encoding: 'utf8' }).trim();
    await eventually(() => find() !== '', { limit: 60_000, every: 200 });
    return find();
  }

  async function catchesUp() {
    await archiveRow();
    await answers(ROWS, await primary.ask(ROWS));
  }

  it('replays the archive, and has no lag behind an idle source', async () => {
    await follow();
    await catchesUp();
    await says(/^0: All is well.*Behind +0s, all.*Last commit +20/s);
  });

  it('is unchanged by a wrong kit, and by a takeover while the source lives', async () => {
    const wrong = join(folder, 'wrong.json');
    writeFileSync(wrong, readFileSync(kit, 'utf8').replace(/("cipher-pass": ")/, '$1x'));
    assert.match(
      await pgcm(follower, 1, 'follow', 'begin', '--from-backup', wrong, '--discard-data'),
      /passphrase/,
    );
    assert.match(await pgcm(follower, 3, 'create', '--from-backup', kit), /may still run/);
    await catchesUp();
  });

  it('starts after a crash without its repository, says so, and goes on later', async () => {
    await crash();
    renameSync(repository, `${repository}-away`);
    follower.start('follow', 'run');
    await says(/^1: .*Is it mounted/s);
    await eventually(async () => (await read(ROWS)) === (await primary.ask(ROWS)), { every: 300 });
    renameSync(`${repository}-away`, repository);
    await catchesUp();
  });

  it('follows a new tablespace, a higher limit and a new timeline', async () => {
    mkdirSync(join(folder, 'space'));
    await primary.ask(`CREATE TABLESPACE space LOCATION '${folder}/space'`);
    await primary.ask('ALTER TABLE t SET TABLESPACE space');
    await pgcm(primary, 0, 'config', 'set', 'max_connections=321');
    await primary.crash();
    primary.start();
    await source.primary();
    await catchesUp();
  });

  it('with a delay, lets a dropped table be read', async () => {
    await follow('--delay', '1h');
    await primary.ask('DROP TABLE precious');
    await archiveRow();
    await says(/^0: .*delay of 1h.*Behind +([89]|\d\d)/s);
    assert.equal(await read('TABLE precious'), 7);
  });

  it('names a gap, takes over across none, and follows again from a new backup', async () => {
    await follower.stop();
    await says(/^1: .*systemctl start pgcm-follow/);
    const lost = await archiveRow();
    await archiveRow();
    // Otherwise the source would archive the segment again.
    await primary.ask('CHECKPOINT');
    await primary.stop();
    rmSync(lost);
    assert.match(
      await pgcm(follower, 3, 'create', '--from-backup', kit, '--force'),
      /has a gap.*--to replayed/,
    );
    await follow('--delay', '0');
    await says(/^1: .*has a gap.*--discard-data/s);
    primary.start();
    await source.primary();
    await pgcm(primary, 0, 'backup', 'now');
    await follow('--discard-data');
    await catchesUp();
  });

  it('restores again by itself if the old primary has archived more than the new one has', async () => {
    await primary.ask('ALTER TABLE t SET TABLESPACE pg_default');
    await primary.ask('DROP TABLESPACE space');
    const standby = source.add();
    standby.start();
    await source.isComplete();
    await primary.stop();
    await standby.crash();
    await primary.ask('SET synchronous_commit = local; CREATE TABLE unconfirmed AS SELECT 1');
    await primary.ask('SELECT pg_switch_wal()');
    await eventually(async () => (await read('TABLE unconfirmed').catch(String)) === 1, {
      limit: 60_000,
      every: 300,
    });
    await primary.crash();
    standby.start();
    primary = await source.primary(primary);
    await catchesUp();
    await assert.rejects(read('TABLE unconfirmed'), /does not exist/);
  });

  it('keeps its data after a restore of the source, and says what to run', async () => {
    await primary.ask(`SELECT pg_create_restore_point('back')`);
    await pgcm(primary, 0, 'config', 'set', 'work_mem=13MB', '--force');
    await catchesUp();
    const rows = await read(ROWS);
    await pgcm(primary, 0, 'restore', '--to', 'point:back', '--yes', '--force');
    await says(/^1: .*after a restore of the source.*--discard-data/s);
    assert.equal(await read(ROWS), rows);
  });

  it("takes over with what it has, and with the source's last settings, if the repository is lost too", async () => {
    const rows = await read(ROWS);
    await Promise.all([primary.crash(), crash()]);
    rmSync(repository, { recursive: true });
    assert.match(await pgcm(follower, 3, 'create', '--from-backup', kit, '--force'), /--to replayed --force/);
    const said = await pgcm(follower, 0, 'create', '--from-backup', kit, '--to', 'replayed', '--force');
    assert.match(said, /The last commit is from 20.*Backups are off/s);
    follower.start();
    await far.primary();
    assert.deepEqual([await follower.ask(ROWS), await follower.ask('SHOW work_mem')], [rows, '13MB']);
    assert.equal(existsSync(repository), false);
  });
});

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { closeSync, existsSync, mkdirSync, openSync, readdirSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { eventually } from '../support/eventually.js';
import { followerHost, pgcm } from './follower-host.js';
import { NativeCluster } from './native-cluster.js';
import type { NativeMember } from './native-member.js';
import { becomeServerUser, serverFolder } from './server-process.js';

becomeServerUser();

const ROWS = 'SELECT count(*)::int FROM t';

describe('a follower that is behind when its source gets a new repository', () => {
  const folder = serverFolder('moved');
  const at = (name: string) => join(folder.path, name);
  const kit = at('kit.json');
  let source: NativeCluster, far: NativeCluster, primary: NativeMember, follower: NativeMember;
  const { read, crash, follow, says, answers } = followerHost(() => follower, kit);

  async function moveTo(name: string) {
    mkdirSync(at(name));
    await pgcm(primary, 0, 'backup', 'setup', at(name), '--verify-every', '0', '--encrypt');
    await pgcm(primary, 0, 'backup', 'now');
    writeFileSync(kit, await pgcm(primary, 0, 'backup', 'kit'));
  }

  async function archiveRow() {
    await primary.ask('INSERT INTO t DEFAULT VALUES');
    const name = String(await primary.ask('SELECT pg_walfile_name(pg_switch_wal())'));
    const isArchived = `SELECT last_archived_wal >= '${name}' FROM pg_stat_archiver`;
    await eventually(async () => (await primary.ask(isArchived)) === true, { limit: 60_000, every: 200 });
  }

  before(async () => {
    source = await NativeCluster.prepare();
    far = await NativeCluster.prepare();
    follower = far.add('far1');
    primary = await source.create();
    await source.primary();
    await primary.ask('CREATE TABLE t ()');
    await moveTo('first');
    await follow();
    await answers(ROWS, 0);
  });
  after(async () => {
    await crash();
    await Promise.all([source.remove(), far.remove()]);
    folder.remove();
  });

  it('replays the rest of the old one after a pause, stays readable while it hangs, and then deletes its keys', async () => {
    await read('SELECT pg_wal_replay_pause()');
    await says(/the replay is paused/);
    await archiveRow();
    await moveTo('second');
    await archiveRow();
    // Whoever opens this pipe hangs, as on a dead NFS server.
    const info = join(at('first/archive'), readdirSync(at('first/archive'))[0] ?? '', 'archive.info');
    renameSync(info, at('info'));
    execFileSync('mkfifo', [info]);
    await follow();
    await answers(`SELECT pg_get_wal_replay_pause_state()`, 'paused');
    const pipe = openSync(info, 'r+');
    renameSync(at('info'), info);
    closeSync(pipe);
    const hasKeys = () => existsSync(join(follower.state, 'follower/earlier'));
    assert.deepEqual([await read(ROWS), hasKeys()], [0, true]);
    await read('SELECT pg_wal_replay_resume()');
    await answers(ROWS, 2);
    await eventually(() => !hasKeys(), { limit: 60_000 });
  });

  it('keeps its delay across two moves, and takes over only with the WAL of both', async () => {
    await follow('--delay', '1h');
    await archiveRow();
    await moveTo('third');
    await follow();
    await archiveRow();
    const time = String(await primary.ask('SELECT clock_timestamp()::text'));
    await archiveRow();
    await moveTo('fourth');
    await follow();
    await says(/^0: All is well.*Behind +[1-9]/s);
    assert.equal(await read(ROWS), 2);
    await Promise.all([primary.crash(), follower.stop()]);

    const takeOver = ['create', '--from-backup', kit, '--force'];
    renameSync(at('second'), at('away'));
    assert.match(await pgcm(follower, 3, ...takeOver), /has a gap.*an earlier repository/);
    renameSync(at('away'), at('second'));
    assert.match(
      await pgcm(follower, 0, ...takeOver, '--to', time),
      /Left out: .*New backups go to \S+fourth/s,
    );
    follower.start();
    await far.primary();
    assert.equal(await follower.ask(ROWS), 4);
  });
});

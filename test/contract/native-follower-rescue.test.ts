import assert from 'node:assert/strict';
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { eventually } from '../support/eventually.js';
import { followerHost, pgcm } from './follower-host.js';
import { NativeCluster } from './native-cluster.js';
import type { NativeMember } from './native-member.js';
import { becomeServerUser, serverFolder } from './server-process.js';

becomeServerUser();

const ROWS = 'SELECT count(*)::int FROM t';
const POSITION = 'SELECT pg_last_wal_replay_lsn()::text';
const IS_PAUSED = `SELECT pg_get_wal_replay_pause_state() = 'paused'`;

describe('a follower on the day it is needed', () => {
  const folder = serverFolder('rescue');
  const [repository, kit] = [join(folder.path, 'repository'), join(folder.path, 'kit.json')];
  const takeOver = ['create', '--from-backup', kit, '--force'];
  let source: NativeCluster, far: NativeCluster, primary: NativeMember, follower: NativeMember;
  const { client, read, crash, follow, says, answers } = followerHost(() => follower, kit);

  before(async () => {
    mkdirSync(repository);
    source = await NativeCluster.prepare();
    far = await NativeCluster.prepare();
    follower = far.add('far1');
    primary = await source.create();
    await source.primary();
    await commit(
      'CREATE TABLE t (n int); CREATE TABLE busy (); CREATE TABLE precious AS SELECT 7',
      'CREATE DATABASE shop',
      'CREATE EXTENSION citext',
      `UPDATE pg_proc SET probin = '$libdir/absent' WHERE proname = 'citext_eq'`,
    );
    await pgcm(primary, 0, 'backup', 'setup', repository, '--verify-every', '0');
    await pgcm(primary, 0, 'backup', 'now');
    writeFileSync(kit, await pgcm(primary, 0, 'backup', 'kit'));
    await follow();
  });
  after(async () => {
    await crash();
    await Promise.all([source.remove(), far.remove()]);
    folder.remove();
  });

  /** @returns the time afterwards */
  async function commit(...statements: string[]) {
    for (const statement of statements) await primary.ask(statement);
    return String(await primary.ask('SELECT clock_timestamp()::text'));
  }

  async function archive() {
    const name = String(await primary.ask('SELECT pg_walfile_name(pg_switch_wal())'));
    const files = () => readdirSync(join(repository, 'archive'), { recursive: true, encoding: 'utf8' });
    await eventually(() => files().some((file) => file.includes(`${name}-`) && file.endsWith('.zst')), {
      limit: 60_000,
      every: 200,
    });
  }

  it('names what its host lacks, and is not promoted without it', async () => {
    // The source lacks this library too, so it is no problem until only the follower has the function.
    const site = join(follower.state, 'follower/site.json');
    await eventually(() => readFileSync(site, 'utf8').includes('libdir/absent'), { limit: 120_000 });
    await says(/^0: All is well/);
    await read('SELECT pg_wal_replay_pause()');
    await commit('DROP EXTENSION citext');
    await pgcm(
      primary,
      0,
      'config',
      'set',
      'logging_collector=on',
      `log_directory=${folder.path}/logs/pg`,
      '--force',
    );
    await says(/^1: .*libdir\/absent is not installed.*cannot become a cluster.*logs\/pg" is missing/s);
    assert.match(await pgcm(follower, 3, ...takeOver), /logs\/pg" is missing/);
    assert.equal(await read('SELECT pg_is_in_recovery()'), true);
    mkdirSync(join(folder.path, 'logs'));
    await read('SELECT pg_wal_replay_resume()');
    await archive();
    await says(/^0: All is well.*Would lose .*last heartbeat/s);
  });

  it('is behind while a reader blocks the replay, and keeps a pause within a segment until it is resumed', async () => {
    await follow('--delay', '1s');
    await answers(ROWS, 0);
    const reader = client();
    await reader.connect();
    await reader.query('BEGIN; TABLE busy');
    await commit(
      'INSERT INTO t VALUES (1)',
      'TRUNCATE busy',
      'DROP TABLE precious',
      'INSERT INTO t VALUES (2)',
    );
    await archive();
    await answers(`SELECT bool_or(NOT granted) FROM pg_locks`, true);
    await says(new RegExp(`Behind +[1-9].*LSN +${String(await read(POSITION))}`, 's'));
    await read('SELECT pg_wal_replay_pause()');
    await reader.end();
    await answers(IS_PAUSED, true);
    const position = await read(POSITION);
    for (const end of [() => follower.stop(), crash]) {
      await end();
      await follow('--delay', '0');
      await answers(IS_PAUSED, true);
      assert.deepEqual([await read(POSITION), await read('TABLE precious')], [position, 7]);
    }
    await says(/^1: .*the replay is paused.*Behind +[1-9]/s);
    await read('SELECT pg_wal_replay_resume()');
    await answers(ROWS, 2);
    assert.equal(await read('SELECT pg_is_in_recovery()'), true);
  });

  it('tells a source that cannot archive from an idle one', async () => {
    await commit(`ALTER SYSTEM SET archive_command = 'false'`, 'SELECT pg_reload_conf(), pg_sleep(1)');
    await commit('INSERT INTO t VALUES (3)', 'SELECT pg_switch_wal()');
    await says(/^1: .*has not reached the archive.*Would lose +\d+ MB/s, 150_000);
    await commit('ALTER SYSTEM RESET archive_command', 'SELECT pg_reload_conf()');
    await says(/^0: All is well/);
  });

  it('takes over at a time that it has not passed, with a database that is dropped next', async () => {
    const passed = await commit();
    await commit('INSERT INTO t VALUES (4)');
    await archive();
    await answers(ROWS, 4);
    await follow('--delay', '1h');
    const wanted = await commit('INSERT INTO t VALUES (5)');
    await commit('DROP DATABASE shop', 'SELECT pg_switch_wal()', 'DELETE FROM t');
    await archive();
    await answers(IS_PAUSED, false);
    await pgcm(follower, 0, 'follow', 'check', '--from-backup', kit, '--force', '--to', wanted);
    await answers(IS_PAUSED, true);
    await Promise.all([primary.crash(), follower.stop()]);
    assert.match(await pgcm(follower, 3, ...takeOver, '--to', passed), /has passed that time/);
    assert.match(
      await pgcm(follower, 0, ...takeOver, '--to', wanted),
      /Left out: \d+ commits, from 20.* to 20/,
    );
    follower.start();
    await far.primary();
    assert.equal(await follower.ask(ROWS), 5);
    const isSound = `SELECT datconnlimit = -1 AND pg_database_size(oid) > 0 FROM pg_database WHERE datname = 'shop'`;
    assert.equal(await follower.ask(isSound), true);
  });
});

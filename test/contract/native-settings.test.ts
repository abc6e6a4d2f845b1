import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, describe, it } from 'node:test';
import { promisify } from 'node:util';
import { NativeCluster } from './native-cluster.js';
import type { NativeMember } from './native-member.js';
import { edit, powerCut, roles, until } from './native-mistakes.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

describe('ordinary settings and mistakes on a native cluster', () => {
  let cluster: NativeCluster;
  afterEach(() => cluster.remove());

  async function begin(count: number) {
    cluster = await NativeCluster.start(count);
    const found = await roles(cluster);
    await found.primary.ask('CREATE TABLE t (n int)');
    return found;
  }
  const rows = (member: NativeMember) => member.ask('SELECT count(*)::int FROM t');
  const shows = (member: NativeMember, name: string, value: RegExp) =>
    until(cluster, `${name} on ${member.name} matches ${String(value)}`, async () =>
      value.test(String(await member.ask(`SHOW ${name}`))),
    );
  const entitles = (member: NativeMember, not: NativeMember) =>
    until(cluster, `${member.name} replaces ${not.name} in the record`, async () => {
      const entitled = (await cluster.record())?.entitled;
      return entitled?.has(member.name) === true && !entitled.has(not.name);
    });

  it('a leftover recovery target costs no commit', async () => {
    const { primary, standby } = await begin(2);
    await edit(standby, "recovery_target_name = 'before_deploy'");
    await standby.crash();
    standby.start();
    await roles(cluster);
    await primary.ask("SELECT pg_create_restore_point('before_deploy')");
    await primary.ask('INSERT INTO t SELECT generate_series(1, 20)');
    await primary.crash();
    assert.equal(await rows(await cluster.primary(primary)), 20);
  });

  it('the cluster comes back after a power cut, although max_connections was lowered everywhere', async () => {
    await begin(2);
    for (const member of cluster.members) await edit(member, 'max_connections = 40');
    await powerCut(cluster);
    for (const member of cluster.members) member.start();
    assert.equal(await rows((await roles(cluster)).primary), 0);
  });

  it('a lower max_connections takes effect after the steps in docs/settings.md', async () => {
    const { primary, standby } = await begin(2);
    for (const member of cluster.members) await edit(member, 'max_connections = 40');
    const pgCtl = ({ folder, data }: NativeMember, ...args: string[]) =>
      promisify(execFile)(
        join(folder, 'programs', 'pg_ctl'),
        ['-D', data, '-p', join(folder, 'programs', 'postgres'), ...args],
        { cwd: '/' },
      );
    assert.equal((await primary.pgcm('maintenance', 'on')).status, 0);
    await Promise.all(cluster.members.map((member) => member.logs(/has stopped all automatic actions/)));
    await pgCtl(primary, 'stop');
    rmSync(join(primary.data, 'standby.signal'));
    await pgCtl(primary, 'start', '--log', join(primary.folder, 'postgresql.log'));
    assert.equal((await primary.pgcm('maintenance', 'off')).status, 0);
    await roles(cluster);
    await primary.ask('INSERT INTO t VALUES (1)');
    await until(cluster, 'the standby has the row', async () => (await rows(standby)) === 1);
    await pgCtl(standby, 'stop', '--no-wait');
    for (const member of cluster.members) await shows(member, 'max_connections', /^40$/);
    assert.equal((await roles(cluster)).primary, primary);
  });

  it('a standby keeps replaying, and can take over, after a member with higher limits became the primary', async () => {
    const { primary: old, standby: raised } = await begin(2);
    await raised.ask('ALTER SYSTEM SET max_locks_per_transaction = 128');
    await raised.crash();
    raised.start();
    await roles(cluster);
    await cluster.move(raised);
    await cluster.primary(old);
    await raised.ask('INSERT INTO t VALUES (1)');
    await until(cluster, 'the old primary replays the row', async () => (await rows(old)) === 1);
    await roles(cluster);
    await raised.crash();
    assert.equal(await rows(await cluster.primary(raised)), 1);
  });

  for (const [kind, settings] of [
    ['with an archive', "archive_mode = on\narchive_command = 'true'"],
    ['with the settings of a new cluster', ''],
  ] as const) {
    it(`${kind}, a standby streams again after it has missed two promotions in one WAL segment`, async () => {
      const { primary, standby } = await begin(2);
      await edit(primary, settings);
      await standby.crash();
      await primary.ask('INSERT INTO t VALUES (1)');
      for (let promotions = 0; promotions < 2; promotions += 1) {
        await primary.crash();
        primary.start();
        await cluster.primary();
      }
      standby.start();
      await until(cluster, 'the standby has the row', async () => (await rows(standby)) === 1);
      const position = String(await primary.ask('SELECT pg_current_wal_flush_lsn()'));
      const replayed = `SELECT pg_last_wal_replay_lsn() >= '${position}'`;
      await until(cluster, 'the standby catches up', async () => (await standby.ask(replayed)) === true);
    });
  }

  it('pgcm puts its settings back after ALTER SYSTEM RESET ALL', async () => {
    const { primary, standby } = await begin(2);
    rmSync(join(primary.data, 'standby.signal'));
    for (const member of [standby, primary]) {
      await member.ask('ALTER SYSTEM RESET ALL');
      await member.ask('SELECT pg_reload_conf()');
      await member.logs(/has put back/);
      await shows(member, 'restart_after_crash', /off/);
      await shows(member, 'wal_sender_timeout', /5s/);
    }
    await shows(standby, 'synchronous_standby_names', /pgcm_barrier/);
    await shows(standby, 'primary_conninfo', new RegExp(primary.address));
    await shows(primary, 'synchronous_standby_names', /^FIRST 1 \("pg02"\)$/);
    assert.ok(existsSync(join(primary.data, 'standby.signal')));
  });

  it('commits work after a failover to a standby whose postgresql.conf has a typing error', async () => {
    const { primary, standby } = await begin(2);
    await edit(standby, 'work_memm = 8MB');
    await primary.crash();
    await (await cluster.primary(primary)).ask('INSERT INTO t VALUES (1)');
    await standby.logs(/line \d+ of .*postgresql\.conf.*unrecognized configuration parameter/);
  });

  it('a standby that could not take over is replaced by one that can', async () => {
    const { standby, third } = await begin(3);
    const file = join(standby.data, 'postgresql.conf');
    const correct = readFileSync(file);
    await edit(standby, 'work_mem = 8 MB');
    await entitles(third, standby);
    assert.match((await cluster.report(standby))?.unfit?.text ?? '', /line \d+ of .*postgresql\.conf/);
    writeFileSync(file, correct);
    await third.ask('SELECT pg_wal_replay_pause()');
    await entitles(standby, third);
    await third.ask('SELECT pg_wal_replay_resume()');
    await standby.stop('SIGKILL');
    await entitles(third, standby);
  });

  it("a member's report has PostgreSQL's own error if its replay lacks a folder", async () => {
    const { primary, standby } = await begin(2);
    const folder = join(primary.folder, 'fast');
    await standby.crash();
    mkdirSync(folder, { mode: 0o700 });
    await primary.ask(`CREATE TABLESPACE fast LOCATION '${folder}'`);
    await primary.ask('DROP TABLESPACE fast');
    rmSync(folder, { recursive: true });
    standby.start();
    await until(cluster, 'the report has the error', async () =>
      /FATAL: +directory .*fast.* does not exist/.test((await cluster.report(standby))?.problem?.text ?? ''),
    );
  });

  it("a member's report has PostgreSQL's own error if PostgreSQL does not start", async () => {
    const { standby } = await begin(2);
    await edit(standby, "shared_buffers = 'plenty'");
    process.kill(standby.postmaster, 'SIGINT');
    await until(cluster, 'the report has the error', async () =>
      /invalid value for parameter .*shared_buffers/.test(
        (await cluster.report(standby))?.problem?.text ?? '',
      ),
    );
  });
});

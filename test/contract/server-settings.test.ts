import assert from 'node:assert/strict';
import {
  appendFileSync,
  closeSync,
  mkdirSync,
  writeFileSync,
  openSync,
  readFileSync,
  statSync,
  writeSync,
  chmodSync,
} from 'node:fs';
import { join } from 'node:path';
import { after, afterEach, before, beforeEach, describe, it } from 'node:test';
import { LostWal } from '../../src/domain/server.js';
import { parsePosition } from '../../src/domain/replication/wal-position.js';
import { walFileName } from '../../src/adapters/postgres/wal/timeline-history.js';
import { eventually } from '../support/eventually.js';
import type { Member } from './server-member.js';
import { Members, type ManagedMember } from './server-members.js';
import { becomeServerUser } from './server-process.js';
import { mayReplace } from '../support/permits.js';

becomeServerUser();
const never = new AbortController().signal;

describe('settings that an administrator may leave, change or mistype', () => {
  let members: Members;
  let primary: ManagedMember;
  let standby: ManagedMember;
  before(async () => {
    members = await Members.prepare();
  });
  after(() => members.remove());
  beforeEach(async () => {
    primary = await members.add('pg01');
    await startAsPrimary(2);
    await primary.server.keepSlots(['pg02'], undefined, never);
    await primary.member.ask('CREATE TABLE t (n int)');
    standby = await members.add('pg02', primary.member);
  });
  afterEach(() => members.removeAll());

  async function startAsPrimary(timeline: number): Promise<void> {
    await primary.server.start(undefined, never);
    await answers(primary.member);
    await primary.server.promote(timeline, never);
    await primary.member.removeBarrier();
  }
  async function startStandby(): Promise<void> {
    await standby.server.start(primary.member.upstream, never);
    await answers(standby.member);
  }
  const answers = (member: Member) => eventually(() => member.ask('SELECT true').then(Boolean, () => false));
  const shows = (member: Member, name: string, value: RegExp) =>
    eventually(async () => value.test(String(await member.ask(`SHOW ${name}`))), { what: name });
  const keep = () => standby.server.keepSettings({ role: 'standby', from: primary.member.upstream }, never);

  it('leftover recovery targets neither stop a start nor shorten a promotion, and do not get into base backups', async () => {
    standby.member.configure("recovery_target_time = '2020-01-01 00:00:00+00'");
    await startStandby();
    await standby.member.ask("ALTER SYSTEM SET recovery_target_name = 'deploy'");
    await standby.server.stop('fast', never);
    await startStandby();
    await primary.member.ask("SELECT pg_create_restore_point('deploy')");
    await primary.member.ask('INSERT INTO t VALUES (1)');
    await standby.member.catchesUpWith(primary.member);
    await standby.server.promote(3, never);
    assert.equal(await standby.member.ask('SELECT count(*)::int FROM t'), 1);
    const auto = readFileSync(join(standby.member.options.dataDirectory, 'postgresql.auto.conf'), 'utf8');
    assert.doesNotMatch(auto, /recovery_target_time =/);
  });

  it('a standby that somebody has started with a recovery target is not promoted, and needs a restart', async () => {
    standby.member.configure("recovery_target_name = 'deploy'");
    await standby.member.start();
    await assert.rejects(standby.server.promote(3, never), /runs with a recovery target/);
    assert.equal((await standby.server.fitness(never)).needsRestart, true);
    standby.member.configure('shared_buffers = nonsense');
    assert.equal((await standby.server.fitness(never)).needsRestart, false, 'it would not start again');
  });

  it('a promotion that ends before the received WAL fails', async () => {
    await startStandby();
    await standby.member.ask('SELECT pg_wal_replay_pause()');
    await primary.member.ask('INSERT INTO t SELECT generate_series(1, 50000)');
    const end = String(await primary.member.ask('SELECT pg_current_wal_flush_lsn()'));
    await eventually(
      async () => (await standby.member.ask(`SELECT pg_last_wal_receive_lsn() >= '${end}'`)) === true,
    );
    await primary.server.stop('immediate', never);
    const size = BigInt(
      Number(await standby.member.ask('SELECT bytes_per_wal_segment FROM pg_control_init()')),
    );
    const at = (parsePosition(end) ?? assert.fail()) - 100_000n;
    const file = openSync(
      join(standby.member.options.dataDirectory, 'pg_wal', walFileName(2, at, size)),
      'r+',
    );
    writeSync(file, Buffer.alloc(64, 0x55), 0, 64, Number(at % size));
    closeSync(file);
    await assert.rejects(standby.server.promote(3, never), LostWal);
  });

  it('a standby starts with lower limits than its primary, and keeps the higher ones of its own', async () => {
    standby.member.configure(
      'max_connections = 20\nmax_worker_processes = 1\nmax_locks_per_transaction = 99',
    );
    standby.member.configure('max_wal_senders = 0\nwal_level = minimal');
    await startStandby();
    for (const name of ['max_connections', 'max_worker_processes', 'max_wal_senders']) {
      assert.equal(await standby.member.ask(`SHOW ${name}`), await primary.member.ask(`SHOW ${name}`));
    }
    assert.equal(await standby.member.ask('SHOW max_locks_per_transaction'), '99');
  });

  it('a standby that would refuse writes could not take over', async () => {
    await startStandby();
    const unfit = async () => (await standby.server.fitness(never)).unfit;
    await standby.member.ask('ALTER SYSTEM SET default_transaction_read_only = on');
    await standby.member.ask('SELECT pg_reload_conf()');
    await eventually(async () => (await unfit())?.code === 'unfit-read-only');
    await standby.member.ask('ALTER SYSTEM RESET default_transaction_read_only');
    await standby.member.ask('SELECT pg_reload_conf()');
    await eventually(async () => (await unfit()) === undefined);
  });

  it('a standby needs a restart when the primary raises a limit, and can be promoted after it', async () => {
    await startStandby();
    assert.equal((await standby.server.fitness(never)).unfit, undefined);
    primary.member.configure('max_prepared_transactions = 5');
    await primary.server.stop('fast', never);
    await startAsPrimary(3);
    await primary.member.ask('INSERT INTO t VALUES (1)');
    await eventually(async () => (await standby.server.fitness(never)).needsRestart === true);
    assert.match(
      (await standby.server.fitness(never)).unfit?.text ?? '',
      /max_prepared_transactions is 0 here and 5/,
    );
    await standby.server.stop('fast', never);
    await startStandby();
    await standby.member.catchesUpWith(primary.member);
    await standby.server.promote(4, never);
    assert.equal(await standby.member.ask('SELECT count(*)::int FROM t'), 1);
  });

  it('after ALTER SYSTEM RESET ALL, pgcm puts its settings back once, even before the next reload', async () => {
    await startStandby();
    await keep();
    assert.equal(members.log.lines.length, 0);
    await standby.member.ask('ALTER SYSTEM RESET ALL');
    await keep();
    assert.match(
      members.log.lines[0]?.msg ?? '',
      /has put back .*fsync.*primary_conninfo.*synchronous_standby_names/,
    );
    await standby.member.ask("ALTER SYSTEM SET primary_conninfo = 'host=/nowhere'");
    await standby.member.ask('SELECT pg_reload_conf()');
    await shows(standby.member, 'primary_conninfo', /nowhere/);
    await keep();
    await shows(standby.member, 'primary_conninfo', /application_name='pg02'/);
    await shows(standby.member, 'synchronous_standby_names', /pgcm_barrier/);
  });

  it('a new primary holds back commits, even if somebody has just removed the barrier', async () => {
    await startStandby();
    await standby.member.removeBarrier();
    await standby.server.promote(3, never);
    assert.match(String(await standby.member.ask('SHOW synchronous_standby_names')), /pgcm_barrier/);
  });

  it('lines that block reloads are disabled only when pgcm needs a reload, and every other byte stays', async () => {
    const file = join(standby.member.options.dataDirectory, 'postgresql.conf');
    await startStandby();
    chmodSync(file, 0o640);
    const mistakes = ['work_memm = 8MB\r\n', 'work_mem = 8 MB\n', "include 'missing.conf'\n"];
    appendFileSync(file, Buffer.from(`# Gr\xfc\xdfe\n${mistakes.join('')}`, 'latin1'));
    const before = readFileSync(file, 'latin1');
    await keep();
    assert.equal(readFileSync(file, 'latin1'), before);
    assert.match(
      (await standby.server.fitness(never)).unfit?.text ?? '',
      /line \d+ of .*postgresql\.conf has an error/,
    );
    await standby.server.follow({ ...primary.member.upstream, port: 1 }, never);
    assert.match(String(await standby.member.ask('SHOW primary_conninfo')), /port='1'/);
    const parts = readFileSync(file, 'latin1').split(/# disabled by pgcm[^:]*: /);
    assert.deepEqual([parts.length - 1, parts.join('')], [mistakes.length, before]);
    assert.equal(statSync(file).mode & 0o777, 0o640);
    const { unfit, advice } = await standby.server.fitness(never);
    assert.equal(unfit, undefined);
    assert.match(advice ?? '', /pgcm has disabled line \d+ of .*postgresql\.conf/);
  });

  it('a line is also disabled in a folder that PostgreSQL may not write to', async () => {
    const folder = join(standby.member.folder, 'etc');
    mkdirSync(folder);
    writeFileSync(join(folder, 'site.conf'), '');
    standby.member.configure(`include_dir '${folder}'`);
    await startStandby();
    writeFileSync(join(folder, 'site.conf'), 'work_memm = 8MB\n');
    chmodSync(folder, 0o500);
    await standby.server
      .follow({ ...primary.member.upstream, port: 1 }, never)
      .finally(() => chmodSync(folder, 0o700));
    assert.match(readFileSync(join(folder, 'site.conf'), 'utf8'), /^# disabled by pgcm.*work_memm = 8MB\n$/);
  });

  it("the regular checks add nothing to PostgreSQL's log, even if an optional file is missing", async () => {
    standby.member.configure("include_if_exists 'missing.conf'");
    await startStandby();
    await keep();
    await standby.server.fitness(never);
    await standby.server.keepSlots(['pg01'], primary.member.upstream, never);
    assert.doesNotMatch(readFileSync(standby.member.options.logFile, 'utf8'), /STATEMENT/);
  });

  it('a copy keeps the settings that the member has made with ALTER SYSTEM', async () => {
    await startStandby();
    await standby.member.ask("ALTER SYSTEM SET work_mem = '7MB'");
    await primary.member.ask("ALTER SYSTEM SET temp_buffers = '9MB'");
    await standby.server.stop('fast', never);
    await standby.server.copy(primary.member.upstream, () => undefined, never, mayReplace);
    await startStandby();
    assert.equal(await standby.member.ask('SHOW work_mem'), '7MB');
    assert.equal(await standby.member.ask('SHOW temp_buffers'), '8MB');
  });

  it("after a crash, pgcm finds PostgreSQL's own explanation, and none after a shutdown", async () => {
    await startStandby();
    const writer = "SELECT pid FROM pg_stat_activity WHERE backend_type = 'background writer'";
    process.kill(Number(await standby.member.ask(writer)), 'SIGKILL');
    await eventually(async () => (await standby.server.look(never)).kind === 'stopped');
    assert.match((await standby.server.whyDied(never)) ?? '', /background writer .* terminated by signal 9/);
    await startStandby();
    await standby.server.stop('immediate', never);
    assert.equal(await standby.server.whyDied(never), undefined);
  });
});

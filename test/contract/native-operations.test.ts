import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import {
  appendFileSync,
  chownSync,
  existsSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { after, before, beforeEach, describe, it } from 'node:test';
import { keys } from '../../src/adapters/etcd/stores/keys.js';
import { eventually, stays } from '../support/eventually.js';
import { BINARIES } from './binaries.js';
import { closeClients, connect, forever } from './etcd-support.js';
import type { NativeCluster } from './native-cluster.js';
import { operatedCluster, type OperatedCluster } from './native-operated.js';
import type { NativeMember } from './native-member.js';
import { Writer } from './native-writer.js';
import { becomeServerUser } from './server-process.js';
import { EtcdTurnStore } from '../../src/adapters/etcd/stores/hosts/turn-store.js';

becomeServerUser();

describe('operations on a native cluster', () => {
  let operated: OperatedCluster;
  let cluster: NativeCluster;
  let primary: NativeMember, sync: NativeMember, third: NativeMember;
  let writer: Writer;
  before(async () => {
    operated = await operatedCluster();
    ({ cluster } = operated);
    writer = await Writer.start(await cluster.primary(), () => cluster.members, 50);
  });
  after(async () => {
    await writer.stop();
    closeClients();
    await operated.remove();
  });
  beforeEach(async () => {
    await cluster.isComplete();
    primary = await cluster.primary();
    const names = await entitled();
    sync = cluster.others(primary).find(({ name }) => names.includes(name)) ?? assert.fail();
    third = cluster.others(primary).find((member) => member !== sync) ?? assert.fail();
  });

  async function entitled(): Promise<string[]> {
    const { entitled: all, primary: name } = (await cluster.record()) ?? assert.fail();
    return [...all.keys()].filter((one) => one !== name).sort();
  }
  async function pgcm(status: number, ...args: string[]): Promise<string> {
    const result = await primary.pgcm(...args);
    assert.equal(result.status, status, `${result.stdout}${result.stderr}\n${cluster.story()}`);
    return result.stdout + result.stderr;
  }
  const everywhere = (name: string) =>
    Promise.all(cluster.members.map((member) => member.ask(`SHOW ${name}`)));
  const postmasters = () => cluster.members.map(({ postmaster }) => postmaster);
  const soon = (check: () => Promise<boolean>) => eventually(check, { limit: 60_000, every: 100 });

  it('a refused change and a dry run leave every file alone', async () => {
    const files = () =>
      cluster.members.map(({ data }) => readFileSync(join(data, 'postgresql.conf'), 'utf8'));
    const before = files();
    for (const [setting, why] of [
      ['work_memm=8MB', /unrecognized configuration parameter "work_memm"/],
      ['work_mem=8 parrots', /invalid value for parameter "work_mem".*Valid units/],
      ['shared_preload_libraries=missing', /could not access file "missing"/],
      ['shared_buffers=4TB', /MB of shared memory, but the host has/],
      ['hba=host all all 10.0.0.0/33 md5', /has an error: invalid CIDR mask/],
      ['hba=host all all all reject', /could lock pgcm out/],
      ['hba=local all all reject', /could lock pgcm out, which logs in as postgres on the local socket/],
    ] as const) {
      assert.match(await pgcm(3, 'config', 'set', setting), why);
    }
    await sync.ask(`ALTER SYSTEM SET lock_timeout = '9s'`);
    assert.match(
      await pgcm(3, 'config', 'set', 'lock_timeout=1s'),
      new RegExp(`${sync.name}: .*ALTER SYSTEM RESET lock_timeout`),
    );
    await sync.ask('ALTER SYSTEM RESET lock_timeout');
    assert.match(
      await pgcm(0, 'config', 'set', 'shared_buffers=20MB', '--dry-run'),
      /restart would be needed for shared_buffers/,
    );
    const warned = await pgcm(
      0,
      'config',
      'set',
      'shared_buffers=256',
      'default_transaction_read_only=on',
      '--dry-run',
    );
    assert.match(
      warned,
      /Warning: shared_buffers = 256 has no unit, so it means 256 times 8kB\. Warning: .*writes of clients fail/,
    );
    writeFileSync(join(primary.folder, 'empty.toml'), '');
    assert.match(await pgcm(2, 'config', 'edit', join(primary.folder, 'empty.toml')), /is empty/);
    assert.deepEqual(files(), before);
    assert.ok(!cluster.members.some(({ data }) => existsSync(join(data, 'pgcm.conf'))));
  });

  it('a setting reaches all members, with an override for one, and can be rolled back', async () => {
    const text = String.raw`it's \ $(ö) # text`;
    await pgcm(0, 'config', 'set', 'Work_Mem=8MB', `site.note=${text}`);
    await pgcm(0, 'config', 'set', 'work_mem=9MB', '--member', 'pg02');
    assert.deepEqual(await everywhere('work_mem'), ['8MB', '9MB', '8MB']);
    assert.deepEqual(await everywhere('site.note'), [text, text, text]);
    assert.match(
      await pgcm(0, 'config', 'history'),
      /^Revision 2 .*@.*\n {2}work_mem on pg02: not set -> 9MB$/m,
    );
    await pgcm(0, 'config', 'rollback');
    assert.deepEqual(await everywhere('work_mem'), ['8MB', '8MB', '8MB']);
    const file = join(primary.folder, 'edited.toml');
    writeFileSync(file, (await primary.pgcm('config', 'list')).stdout.replace('8MB', '7MB'));
    await pgcm(0, 'config', 'edit', file);
    assert.deepEqual(await everywhere('work_mem'), ['7MB', '7MB', '7MB']);
    await pgcm(0, 'config', 'set', 'work_mem=6MB');
    assert.match(await pgcm(3, 'config', 'edit', file), /can undo changes/);
    assert.match(await pgcm(0, 'config', 'edit', file, '--dry-run'), /6MB -> 7MB/);
    assert.deepEqual(await everywhere('work_mem'), ['6MB', '6MB', '6MB']);
    await pgcm(0, 'config', 'edit', file, '--yes');
    assert.deepEqual(await everywhere('work_mem'), ['7MB', '7MB', '7MB']);
    await third.ask(`ALTER SYSTEM SET work_mem = '5MB'`);
    await pgcm(0, 'reload');
    await soon(async () => String((await cluster.report(third))?.overridden) === 'work_mem');
    await third.ask('ALTER SYSTEM RESET work_mem');
    await pgcm(0, 'config', 'unset', 'work_mem', 'site.note');
    assert.deepEqual(await everywhere('work_mem'), ['4MB', '4MB', '4MB']);
  });

  it('a rule reaches all members, and leaves no trace when it is removed', async () => {
    const files = () => cluster.members.map(({ data }) => readFileSync(join(data, 'pg_hba.conf'), 'utf8'));
    const [before, rule] = [files(), 'hba=host all +guests,visitor all reject'];
    await pgcm(0, 'config', 'set', rule);
    for (const member of cluster.members) {
      assert.equal(
        await member.ask('SELECT auth_method FROM pg_hba_file_rules ORDER BY line_number'),
        'reject',
      );
    }
    // A line above the rules stays without effect until the administrator reloads.
    const path = join(third.data, 'pg_hba.conf');
    const [stored, isLater] = [
      readFileSync(path, 'utf8'),
      `SELECT change > pg_conf_load_time() FROM pg_stat_file('${path}')`,
    ];
    const prepared = `host all billing all reject\n${stored}`;
    await soon(async () => {
      writeFileSync(path, prepared);
      return (await third.ask(isLater)) === true;
    });
    await stays(() => readFileSync(path, 'utf8') === prepared, 12_000);
    writeFileSync(path, stored);
    await pgcm(0, 'config', 'unset', rule);
    assert.deepEqual(files(), before);
  });

  it('a reload stops at a standby whose file has an error', async () => {
    const file = (member: NativeMember) => join(member.data, 'postgresql.conf');
    const good = readFileSync(file(third));
    for (const member of cluster.members) appendFileSync(file(member), `temp_buffers = 9MB\n`);
    appendFileSync(file(third), 'nonsense = 1\n');
    assert.match(
      await pgcm(5, 'reload'),
      new RegExp(`${third.name}: line \\d+ of .*The primary has not reloaded`),
    );
    writeFileSync(file(third), `${good.toString()}temp_buffers = 9MB\n`);
    await pgcm(0, 'reload');
    assert.deepEqual(await everywhere('temp_buffers'), ['9MB', '9MB', '9MB']);
  });

  it('max_connections goes up and down, each time with one switchover', async () => {
    assert.match(await pgcm(0, 'config', 'set', 'max_connections=120'), /pgcm restart --pending/);
    const before = postmasters();
    assert.match(
      await pgcm(0, 'restart', '--dry-run'),
      new RegExp(`restart ${third.name}.*restart ${sync.name}.*away from`, 's'),
    );
    assert.deepEqual(postmasters(), before);
    const { timeline } = (await cluster.record()) ?? assert.fail();
    await pgcm(0, 'restart', '--pending');
    assert.deepEqual(await everywhere('max_connections'), ['120', '120', '120']);
    await pgcm(0, 'config', 'set', 'max_connections=60', '--restart');
    assert.deepEqual(await everywhere('max_connections'), ['60', '60', '60']);
    assert.equal((await cluster.record())?.timeline, timeline + 2);
    assert.match(await pgcm(0, 'restart', '--pending'), /no member needs a restart/);
    assert.doesNotMatch(await pgcm(0, 'history'), /pg_rewind|has replaced/);
  });

  it('if a standby does not start, the last working settings come back, and no other member restarts', async () => {
    const before = [primary.postmaster, sync.postmaster];
    // PostgreSQL finds out only at a real start that the kernel has no huge pages.
    const said = await pgcm(4, 'config', 'set', 'huge_pages=on', '--restart');
    assert.match(said, /does not start: .*restored the last working settings \(huge_pages: on -> not set\)/);
    await cluster.isComplete();
    assert.deepEqual([primary.postmaster, sync.postmaster], before);
    assert.deepEqual(await everywhere('huge_pages'), ['try', 'try', 'try']);
  });

  it('a restart refuses a member with a known error, and stops after one that could not take over', async () => {
    const before = [primary.postmaster, sync.postmaster];
    await third.ask(`ALTER SYSTEM SET shared_preload_libraries = absent`);
    assert.match(await pgcm(3, 'restart'), /would not work after a restart: .*"absent" is missing/);
    await third.ask('ALTER SYSTEM RESET shared_preload_libraries');
    await third.ask(`ALTER SYSTEM SET recovery_end_command = '/opt/none'`);
    assert.match(await pgcm(5, 'restart'), /runs again, but could not be promoted: .*recovery_end_command/);
    assert.deepEqual([primary.postmaster, sync.postmaster], before);
    await third.ask('ALTER SYSTEM RESET recovery_end_command');
    await pgcm(0, 'restart', third.name);
    await cluster.isComplete();
  });

  it('a stored setting that keeps all members from starting can be taken back', async () => {
    await pgcm(0, 'config', 'set', 'work_mem=5MB');
    // As if another version of PostgreSQL had accepted it.
    const key = `${keys.coordination}spec`;
    const stored = await cluster.etcd.etcdctl(['get', key, '--print-value-only']);
    await Promise.all(cluster.members.map((member) => member.crash()));
    await cluster.etcd.etcdctl(['put', key, stored.trim().replaceAll('"work_mem"', '"no_such_setting"')]);
    for (const member of cluster.members) member.start();
    await Promise.all(cluster.members.map((member) => member.logs(/no_such_setting/)));
    await pgcm(0, 'config', 'unset', 'no_such_setting');
    await cluster.isComplete();
  });

  it('priorities and zones choose the synchronous standby', async () => {
    const becomes = (...members: NativeMember[]) =>
      soon(async () => String(await entitled()) === String(members.map(({ name }) => name).sort()));
    await pgcm(0, 'member', 'set', third.name, 'priority=60', 'zone=east');
    await becomes(third);
    await pgcm(0, 'member', 'set', primary.name, 'zone=east');
    await becomes(sync);
    await pgcm(0, 'config', 'set', 'sync-standbys=2', 'sync-mode=strict');
    await becomes(sync, third);
    await pgcm(0, 'member', 'set', sync.name, 'priority=0', 'readers=off');
    await becomes(third);
    await soon(async () => (await cluster.report(sync))?.readers === 'gone');
    assert.match(await pgcm(3, 'failover', '--to', sync.name, '--dry-run'), /priority 0/);
    assert.match(await pgcm(3, 'member', 'set', third.name, 'priority=0'), /all commits would wait/);
    assert.match(await pgcm(3, 'config', 'rollback', '0'), /Add --yes/);
    await pgcm(0, 'config', 'rollback', '0', '--yes');
    await pgcm(0, 'restart', '--pending');
  });

  it('maintenance moves the primary away from a member, and leaves only that member alone', async () => {
    await pgcm(0, 'maintenance', 'on', primary.name);
    assert.notEqual(await cluster.primary(), primary);
    assert.ok(!(await entitled()).includes(primary.name));
    process.kill(primary.postmaster, 'SIGINT');
    await soon(async () => (await cluster.report(primary))?.state === 'stopped');
    await stays(() => primary.postmaster === 0, 2_000);
    await pgcm(0, 'config', 'set', 'work_mem=6MB');
    await pgcm(0, 'maintenance', 'off', primary.name);
    await cluster.isComplete();
    assert.equal(await primary.ask('SHOW work_mem'), '6MB');
  });

  function restartByHand({ data, folder }: NativeMember): void {
    const args = ['restart', '--mode', 'fast', '--pgdata', data, '--log', join(folder, 'by-hand.log')];
    execFileSync(join(BINARIES, 'pg_ctl'), args, { stdio: 'ignore', cwd: '/' });
  }

  it('after pg_ctl restart of the primary in maintenance mode, the first advice of status restores writes', async () => {
    await pgcm(0, 'maintenance', 'on');
    await soon(async () => /maintenance off/.test((await cluster.report(primary))?.doing ?? ''));
    restartByHand(primary);
    assert.equal(await primary.role(), 'standby');
    await soon(async () => (await cluster.report(primary))?.state === 'standby');
    const { stdout } = await primary.pgcm('status');
    const command = /run: pgcm (.*)$/.exec(/Next: .*/.exec(stdout)?.[0] ?? '')?.[1] ?? assert.fail(stdout);
    assert.equal(command, 'maintenance off', stdout);
    await pgcm(0, ...command.split(' '));
    await writer.writes();
    await cluster.isComplete();
  });

  it('pg_ctl restart of the former primary in its own maintenance stops no writes', async () => {
    await pgcm(0, 'maintenance', 'on', primary.name);
    restartByHand(primary);
    assert.equal(await primary.role(), 'standby');
    await writer.writes();
    await pgcm(0, 'maintenance', 'off', primary.name);
  });

  it('a rebuild replaces the data of a standby, even of one that no longer starts', async () => {
    assert.match(await pgcm(3, 'rebuild', primary.name), /is the primary/);
    const marks = ['base/1/999999', 'own-notes'].map((file) => join(sync.data, file));
    const { uid, gid } = statSync(sync.data);
    for (const mark of marks) {
      writeFileSync(mark, '');
      chownSync(mark, uid, gid);
    }
    await pgcm(0, 'rebuild', sync.name);
    assert.deepEqual(marks.map(existsSync), [false, true]);
    rmSync(join(third.data, 'pg_notify'), { recursive: true });
    process.kill(third.postmaster, 'SIGQUIT');
    await soon(async () => /pg_notify/.test((await cluster.report(third))?.problem?.text ?? ''));
    await pgcm(0, 'rebuild', third.name);
    assert.ok(await third.streams());
  });

  it('a scheduled switchover can be listed and cancelled, and otherwise runs', async () => {
    const [, id = ''] = /pgcm cancel (\w+)/.exec(await pgcm(0, 'failover', '--at', '+1h')) ?? [];
    assert.match(await pgcm(0, 'operations'), new RegExp(`^${id} +failover .* scheduled for`, 'm'));
    await pgcm(0, 'cancel', id);
    assert.match(await pgcm(0, 'operations'), /^No operation/);
    assert.equal(await cluster.primary(), primary);
    const said = await pgcm(0, 'failover', '--to', third.name, '--at', '+3s', '--quiet-timeout', '9s');
    await pgcm(0, 'operations', /pgcm cancel (\w+)/.exec(said)?.[1] ?? assert.fail(said));
    assert.equal(await cluster.primary(primary), third);
    await soon(async () => /failover --to \w+: done/.test(await pgcm(0, 'history')));
  });

  it('pgcm cancel ends a switchover that waits for its checkpoint', async () => {
    const pid = Number(
      await primary.ask("SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'"),
    );
    assert.ok(pid > 1);
    process.kill(pid, 'SIGSTOP');
    try {
      const switchover = primary.pgcm('failover');
      let id = '';
      await soon(
        async () => (id = /^(\S+) +switchover /m.exec(await pgcm(0, 'operations'))?.[1] ?? '') !== '',
      );
      assert.match(await pgcm(0, 'cancel', id), /^Cancelled: .*pgcm cancel.*the primary was not moved/);
      assert.equal((await switchover).status, 4);
    } finally {
      process.kill(pid, 'SIGCONT');
    }
    assert.equal(await cluster.primary(), primary);
  });

  it('pgcm cancel ends the turn of a host only with --force, and the restart behind it goes on', async () => {
    await new EtcdTurnStore(connect(cluster.etcd)).take(
      { host: 'witness', what: 'reboots' },
      600_000,
      forever,
    );
    const before = postmasters();
    const restart = primary.pgcm('config', 'set', 'max_files_per_process=900', '--restart');
    await soon(async () => (await pgcm(0, 'operations')).includes('another job has ended: witness reboots'));
    assert.match(await pgcm(3, 'failover', '--dry-run'), /witness reboots/);
    assert.match(await pgcm(3, 'cancel', 'turn-witness'), /add --force/);
    assert.deepEqual(postmasters(), before);
    await pgcm(0, 'cancel', 'turn-witness', '--force');
    assert.match((await restart).stdout, /^Done/m);
    assert.deepEqual(await everywhere('max_files_per_process'), ['900', '900', '900']);
  });

  it('the history has a failover with its cause, and notices that it was needless', async () => {
    const thaw = await primary.freeze();
    const next = await cluster.primary(primary);
    thaw();
    const history = async () => (await next.pgcm('history')).stdout;
    await soon(async () => (await history()).includes(`PostgreSQL on ${primary.name} kept running`));
    assert.match(
      await history(),
      new RegExp(`failover\\n  ${next.name} has replaced ${primary.name}: .*\\n  took`),
    );
  });

  it('no acknowledged row is lost', async () => {
    await writer.writes();
    await writer.lostNothing(primary);
  });

  it('a new silence-timeout is published for the proxies, without a restart', async () => {
    const isPublished = (ms: number) => async () =>
      new RegExp(`"silence_timeout_ms":${ms}\\b`).test(String(await cluster.etcd.get(keys.topology)));
    const own = /"silence_timeout_ms":(\d+)/.exec(String(await cluster.etcd.get(keys.topology)))?.[1];
    await pgcm(0, 'config', 'set', 'silence-timeout=12s');
    await soon(isPublished(12_000));
    await pgcm(0, 'config', 'unset', 'silence-timeout');
    await soon(isPublished(Number(own)));
  });
});

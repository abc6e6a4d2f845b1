import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import {
  chmodSync,
  copyFileSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { after, afterEach, before, beforeEach, describe, it } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { hasCode, type PgcmError } from '../../src/domain/errors.js';
import { PostgresServer } from '../../src/adapters/postgres/server.js';
import { findProcesses, DATA_DIRECTORY_VARIABLE } from '../../src/adapters/postgres/process/processes.js';
import { WalSpool } from '../../src/adapters/postgres/archive/wal-spool.js';
import { FakeLog } from '../fakes/log.js';
import { eventually, stays } from '../support/eventually.js';
import type { Member } from './server-member.js';
import { Members } from './server-members.js';
import { becomeServerUser } from './server-process.js';
import { delayStartup } from './slow-start.js';
import { removeStalePidFile } from '../../src/adapters/postgres/process/pid-file.js';

becomeServerUser();
const never = new AbortController().signal;

describe('starting and stopping the local PostgreSQL', () => {
  let members: Members;
  let member: Member;
  let server: PostgresServer;
  before(async () => {
    members = await Members.prepare();
  });
  after(() => members.remove());
  beforeEach(async () => {
    ({ member, server } = await members.add('pg01'));
  });
  afterEach(() => members.removeAll());

  const postmaster = (): number =>
    Number.parseInt(readFileSync(join(member.options.dataDirectory, 'postmaster.pid'), 'utf8'), 10);

  it('pgcm starts PostgreSQL as a standby, and later recognises this server as its own', async () => {
    const before = await server.look(never);
    assert.equal(before.kind, 'stopped');
    await server.start(undefined, never);
    assert.deepEqual(await server.look(never), { kind: 'running', isGuarded: true });
    assert.equal(await member.ask('SELECT pg_is_in_recovery()'), true);
    // pgcm sets synchronous_standby_names to pgcm_barrier, a standby that does not exist. If this server is promoted,
    // its commits wait for that standby until pgcm changes the setting.
    assert.match(String(await member.ask('SHOW synchronous_standby_names')), /pgcm_barrier/);
    const system = await member.ask('SELECT system_identifier::text FROM pg_control_system()');
    assert.equal(before.systemIdentifier, system);
    for (const mode of ['immediate', 'fast'] as const) {
      await server.stop(mode, never);
      assert.deepEqual(await server.look(never), before);
      assert.deepEqual(await findProcesses(member.options.dataDirectory), []);
      await server.start(undefined, never);
    }
  });

  it('PostgreSQL survives when pgcm is killed, and the next pgcm process recognises it', async () => {
    const pid = members.startFromAnotherProcess(member);
    assert.throws(() => process.kill(pid, 0));
    assert.deepEqual(await server.look(never), { kind: 'running', isGuarded: true });
    assert.equal(await member.ask('SELECT pg_is_in_recovery()'), true);
  });

  it('when pgcm starts PostgreSQL, it removes the temporary folders of an interrupted base backup', async () => {
    const { dataDirectory } = member.options;
    for (const end of ['new', 'old']) mkdirSync(`${dataDirectory}.pgcm-${end}`);
    await server.start(undefined, never);
    const left = readdirSync(member.folder).filter((name) => name.startsWith('data'));
    assert.deepEqual(left, ['data']);
  });

  it('logs that pgcm cannot put back after a repair stay where they are, and PostgreSQL starts', async () => {
    const shelter = `${member.options.dataDirectory}.pgcm-logs/files`;
    mkdirSync(shelter, { recursive: true });
    writeFileSync(join(shelter, 'own.log'), 'the cause');
    chmodSync(shelter, 0);
    await server.start(undefined, never).finally(() => chmodSync(shelter, 0o700));
    assert.ok(postmaster() > 0);
    assert.equal(readFileSync(join(shelter, 'own.log'), 'utf8'), 'the cause');
  });

  it('pgcm notices that another program has started PostgreSQL, and does not start a second PostgreSQL', async () => {
    await member.start();
    assert.deepEqual(await server.look(never), { kind: 'running', isGuarded: false });
    await assert.rejects(server.start(undefined, never), (e) => hasCode(e, 'conflict'));
    await server.stop('fast', never);
    assert.equal((await server.look(never)).kind, 'stopped');
  });

  it('a postmaster that has not written postmaster.pid yet is not taken for the remains of a dead one', async () => {
    const { dataDirectory, binDir } = member.options;
    const program = join(member.folder, 'postgres');
    copyFileSync('/bin/sh', program);
    const script = 'sleep 0.3; exec "$0" -D .';
    spawn(program, ['-c', script, join(binDir, 'postgres')], { cwd: dataDirectory, stdio: 'ignore' });
    assert.equal((await server.look(never)).kind, 'running');
    await server.stop('immediate', never);
  });

  it('pgcm kills the orphaned children of a dead postmaster before it starts PostgreSQL again', async () => {
    await server.start(undefined, never);
    const data = member.options.dataDirectory;
    const first = postmaster();
    // Use the checkpointer and the background writer as the orphans, because other children may exit too early.
    const lasting = execFileSync('pgrep', ['-P', String(first), '-f', 'checkpointer|background writer'], {
      encoding: 'utf8',
    });
    const children = lasting.trim().split('\n').map(Number);
    assert.equal(children.length, 2);
    // SIGSTOP freezes these processes, so they do not notice that the postmaster is gone.
    for (const pid of children) process.kill(pid, 'SIGSTOP');
    process.kill(first, 'SIGKILL');
    await eventually(async () => (await server.look(never)).kind === 'remains');
    await server.start(undefined, never);
    const now = new Set((await findProcesses(data)).map(({ pid }) => pid));
    assert.ok(children.every((pid) => !now.has(pid)));
  });

  it('before pgcm starts PostgreSQL, it kills a pg_rewind that an earlier pgcm process has left running', async () => {
    const { dataDirectory } = member.options;
    const program = join(member.folder, 'pg_rewind');
    copyFileSync('/bin/sleep', program);
    const left = spawn(program, ['60'], { env: { [DATA_DIRECTORY_VARIABLE]: dataDirectory } });
    const ended = new Promise((resolve) => left.once('exit', (_, signal) => resolve(signal)));
    await eventually(async () => (await server.look(never)).kind === 'remains');
    await server.start(undefined, never);
    assert.equal(await ended, 'SIGKILL');
  });

  it('after an interrupted start, pgcm can stop a server that has not opened its data directory yet', async () => {
    const { options } = member;
    const binDir = join(member.folder, 'slow');
    mkdirSync(binDir);
    for (const name of readdirSync(options.binDir))
      symlinkSync(join(options.binDir, name), join(binDir, name));
    rmSync(join(binDir, 'postgres'));
    const begun = join(member.folder, 'begun');
    const script = `#!/bin/sh\ntouch ${begun}\nsleep 1\nexec ${options.binDir}/postgres "$@"\n`;
    writeFileSync(join(binDir, 'postgres'), script, { mode: 0o755 });
    server = new PostgresServer({ ...options, binDir }, new FakeLog());
    const interrupt = new AbortController();
    const start = server.start(undefined, interrupt.signal);
    await eventually(() => existsSync(begun));
    interrupt.abort();
    await assert.rejects(start);
    await server.stop('fast', never);
    await stays(async () => (await server.look(never)).kind === 'stopped', 2_000);
  });

  it('PostgreSQL does not inherit NOTIFY_SOCKET, so it cannot notify systemd in place of pgcm', async () => {
    process.env['NOTIFY_SOCKET'] = '/run/systemd/notify';
    try {
      await server.start(undefined, never);
    } finally {
      delete process.env['NOTIFY_SOCKET'];
    }
    const [pid = ''] = readFileSync(join(member.options.dataDirectory, 'postmaster.pid'), 'utf8').split('\n');
    assert.doesNotMatch(readFileSync(`/proc/${pid}/environ`, 'utf8'), /NOTIFY_SOCKET/);
  });

  it('PostgreSQL starts even if postmaster.pid contains the PID of an unrelated process', async () => {
    writeFileSync(join(member.options.dataDirectory, 'postmaster.pid'), `${process.pid}\n`);
    assert.equal((await server.look(never)).kind, 'stopped');
    await server.start(undefined, never);
    assert.deepEqual(await server.look(never), { kind: 'running', isGuarded: true });
  });

  it('a server that has started in the meantime keeps its postmaster.pid', async () => {
    await server.start(undefined, never);
    const running = postmaster();
    await assert.rejects(removeStalePidFile(member.options), { code: 'conflict' });
    assert.equal(postmaster(), running);
  });

  it('pgcm replaces unsafe values of settings such as fsync and wal_sender_timeout', async () => {
    member.configure(
      'fsync = off\nwal_sender_timeout = 60s\nwal_receiver_timeout = 0\nrestart_after_crash = on',
    );
    await server.start(undefined, never);
    await eventually(async () => (await member.ask('SHOW wal_receiver_timeout')) === '5s');
    assert.equal(await member.ask('SHOW wal_sender_timeout'), '5s');
    assert.equal(await member.ask('SHOW fsync'), 'on');
    assert.equal(await member.ask('SHOW restart_after_crash'), 'off');
  });

  it('a standby keeps a wal_receiver_timeout below the cap', async () => {
    member.configure('wal_receiver_timeout = 2s');
    await server.start(undefined, never);
    await eventually(async () => (await member.ask('SHOW wal_receiver_timeout')) === '2s');
  });

  it('pgcm limits wal_sender_timeout even if PostgreSQL starts slowly', async () => {
    member.configure('wal_sender_timeout = 60s');
    const continueStartup = delayStartup(member.options.dataDirectory);
    await server.start(undefined, never);
    await assert.rejects(member.ask('SELECT true'), /starting up/);
    await continueStartup();
    await eventually(() => member.ask('SELECT true').then(Boolean, () => false));
    await server.keepSettings({ role: 'standby', from: undefined }, never);
    await eventually(async () => (await member.ask('SHOW wal_sender_timeout')) === '5s');
  });

  const failure = async (): Promise<PgcmError> => {
    const error = await server.start(undefined, never).then(() => undefined, (e: unknown) => e); // oxfmt-ignore
    assert.ok(hasCode(error, 'refused', 'unavailable'), String(error));
    assert.deepEqual(await findProcesses(member.options.dataDirectory), []);
    return error;
  };

  it('pgcm reports a port conflict, even if it affects only one of two listen_addresses', async () => {
    const other = createServer();
    await new Promise<void>((resolve) => other.listen(member.upstream.port, '127.0.0.1', resolve));
    try {
      for (const addresses of ['127.0.0.1', '127.0.0.1,127.0.0.2']) {
        member.configure(`listen_addresses = '${addresses}'`);
        const error = await failure();
        assert.equal(error.code, 'refused');
        assert.match(error.message, new RegExp(`another program uses port ${member.upstream.port}`));
      }
      // The conflict is also reported if PostgreSQL starts slowly.
      delayStartup(member.options.dataDirectory);
      assert.match((await failure()).message, /another program uses port/);
    } finally {
      other.close();
    }
  });

  it('if PostgreSQL does not start, the error quotes the reason, and names the log file', async () => {
    member.configure('shared_buffers = nonsense');
    const error = await failure();
    assert.match(error.message, /FATAL: .*configuration file/);
    assert.ok(error.message.includes(member.options.logFile));
  });

  it('pgcm does not start PostgreSQL if other OS users can read the data directory', async () => {
    execFileSync('chmod', ['0755', member.options.dataDirectory]);
    assert.match((await failure()).message, /chmod 0700/);
  });

  for (const isSlow of [false, true])
    it(`when pgcm restarts an old primary${isSlow ? ' on a slow disk' : ''}, it archives pending WAL, and removes a leftover .history file`, async (t) => {
      const archive = join(member.folder, 'archive');
      member.configure(`archive_mode = on\narchive_command = 'test -e ${archive} && cp %p ${archive}/%f'`);
      await server.start(undefined, never);
      await server.promote(2, never);
      await member.removeBarrier();
      const file = String(await member.ask('SELECT pg_walfile_name(pg_current_wal_lsn())'));
      await member.ask('SELECT pg_switch_wal()');
      await server.stop('immediate', never);
      const history = join(member.options.dataDirectory, 'pg_wal', '00000003.history');
      writeFileSync(history, '# a placeholder\n');
      // Whatever this machine's disk does, the first file takes all the time that a start has for the spool, or none.
      let now = performance.now();
      const clock = t.mock.method(performance, 'now', () => now);
      t.mock.method(
        WalSpool.prototype,
        'addText',
        function (this: WalSpool, name: string, text: string) {
          if (isSlow) now += 600;
          return delay(isSlow ? 600 : 0).then(() => this.addText(name, text));
        },
        { times: 1 },
      );
      await server.start(undefined, never);
      clock.mock.restore();
      assert.ok(!existsSync(history));
      // Clients may be waiting, so a slow start leaves the rest for the time after the promotion.
      assert.equal(existsSync(join(history, '..', 'archive_status', `${file}.ready`)), isSlow);
      const timeline = isSlow ? 3 : 2;
      if (isSlow) await server.promote(timeline, never);
      mkdirSync(archive);
      const stop = new AbortController();
      const managedSystem = (await WalSpool.of(member.options))?.systemIdentifier;
      const roles = { isPrimary: true, isEntitled: true, isClaiming: false, hasOtherPrimary: false };
      const keeper = server.archive.run(() => ({ timeline, managedSystem, ...roles }), stop.signal);
      await eventually(() => existsSync(join(archive, file))).finally(() => stop.abort());
      await keeper;
      assert.equal(existsSync(history), isSlow);
      assert.deepEqual(members.log.lines, []);
    });

  it('a fast shutdown of the primary does not wait for a frozen standby', async () => {
    await server.start(undefined, never);
    await server.promote(2, never);
    await member.removeBarrier();
    await member.ask(`SELECT pg_create_physical_replication_slot('pg02', true)`);
    const standby = await members.add('pg02', member);
    await standby.server.start(member.upstream, never);
    await eventually(async () => (await member.ask('SELECT count(*)::int FROM pg_stat_replication')) === 1);
    const frozen = await findProcesses(standby.member.options.dataDirectory);
    for (const { pid } of frozen) process.kill(pid, 'SIGSTOP');
    await member.ask('SELECT pg_logical_emit_message(true, $$$$, repeat($$x$$, 1000))');
    const began = performance.now();
    await server.stop('fast', never);
    assert.ok(performance.now() - began < 4_500);
  });
});

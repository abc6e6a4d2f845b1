import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import {
  chmodSync,
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { after, afterEach, before, beforeEach, describe, it } from 'node:test';
import { hasCode } from '../../src/domain/errors.js';
import type { CopyProgress } from '../../src/domain/server.js';
import { CopiedFiles } from '../../src/adapters/postgres/data/copied-files.js';
import { copy } from '../../src/adapters/postgres/data/copy.js';
import { create } from '../../src/adapters/postgres/data/create.js';
import { findProcesses, DATA_DIRECTORY_VARIABLE } from '../../src/adapters/postgres/process/processes.js';
import { markUnfinished, unfinishedWork } from '../../src/adapters/postgres/data/state-files.js';
import { eventually } from '../support/eventually.js';
import { BINARIES } from './binaries.js';
import { Member } from './server-member.js';
import { untilDropped } from '../../src/adapters/postgres/disk/places.js';
import { becomeServerUser } from './server-process.js';
import { mayReplace } from '../support/permits.js';
import { FailedCopy } from '../../src/domain/replication/failed-copy.js';

becomeServerUser();
const never = new AbortController().signal;

describe('copying the data of the primary', () => {
  let primary: Member;
  let member: Member;
  before(async () => {
    primary = await Member.make('pg01');
    await create(primary.options, never);
    await primary.start();
    await primary.promote();
    await primary.ask(`SELECT pg_create_physical_replication_slot('pg02')`);
    await primary.ask('CREATE TABLE t AS SELECT 42 AS n');
  });
  after(() => primary.remove());
  beforeEach(async () => {
    member = await Member.make('pg02');
  });
  afterEach(() => member.remove());

  const copyData = (signal = never, onProgress: (progress: CopyProgress) => void = () => undefined) =>
    copy(member.options, primary.upstream, onProgress, signal, mayReplace).then(() =>
      untilDropped(member.options),
    );

  /** Returns the member's options, with pg_basebackup replaced by the given shell script. */
  const withBackupProgram = (script: string): Member['options'] => {
    const binDir = join(member.folder, 'programs');
    mkdirSync(binDir);
    for (const name of ['psql', 'pg_controldata', 'postgres'])
      symlinkSync(join(BINARIES, name), join(binDir, name));
    writeFileSync(join(binDir, 'pg_basebackup'), `#!/bin/sh\n${script}\n`, { mode: 0o700 });
    return { ...member.options, binDir };
  };

  it('a new member streams from the primary, and listens on its own port', async () => {
    const seen: CopyProgress[] = [];
    await copyData(never, (progress) => seen.push(progress));
    const last = seen.at(-1) ?? assert.fail('no progress was reported');
    assert.ok(last.copied > 1_000_000 && last.copied <= last.total);
    // The last report can come before the first count has ended, but knows how many files there are.
    const base = join(primary.options.dataDirectory, 'base');
    const files = readdirSync(base).flatMap((database) => readdirSync(join(base, database))).length;
    assert.ok(Math.abs((last.files?.total ?? 0) - files) < 10, JSON.stringify([last, files]));
    const counted = new CopiedFiles(member.options.dataDirectory, files);
    await eventually(() => counted.look().done > files - 10);
    assert.deepEqual(
      readdirSync(member.folder).filter((name) => name.startsWith('data')),
      ['data'],
    );
    assert.equal(await unfinishedWork(member.options), undefined);
    await member.start();
    await member.catchesUpWith(primary);
    assert.equal(await member.ask('SELECT n FROM t'), 42);
    assert.equal(
      await primary.ask('SELECT application_name FROM pg_stat_replication'),
      member.options.member,
    );
    assert.match(String(await member.ask('SHOW synchronous_standby_names')), /pgcm_barrier/);
  });

  it('keeps the old data until the copy is complete, and preserves the local configuration', async () => {
    await copyData();
    member.configure('work_mem = 5MB');
    const file = join(member.options.dataDirectory, 'base', 'from-before');
    writeFileSync(file, '');
    const stop = new AbortController();
    await assert.rejects(
      copyData(stop.signal, () => stop.abort()),
      (e) => hasCode(e, 'aborted'),
    );
    assert.ok(existsSync(file), 'the old data must still be there');
    assert.equal(await unfinishedWork(member.options), undefined);
    assert.deepEqual(await findProcesses(member.options.dataDirectory), []);

    await copyData();
    assert.ok(!existsSync(file));
    assert.match(
      readFileSync(join(member.options.dataDirectory, 'postgresql.conf'), 'utf8'),
      /work_mem = 5MB/,
    );
  });

  it("outlasts the primary's wal_sender_timeout, also with options of the administrator", async (test) => {
    const set = async (value: string): Promise<void> => {
      await primary.ask(`ALTER SYSTEM SET wal_sender_timeout = ${value}`);
      await primary.ask('SELECT pg_reload_conf()');
    };
    test.after(() => set('DEFAULT'));
    await set('500');
    const options = withBackupProgram(`exec ${join(BINARIES, 'pg_basebackup')} --max-rate=10M "$@"`);
    const standbyConninfo = `${options.standbyConninfo} options='-c work_mem=5MB'`;
    const copying = copy(
      { ...options, standbyConninfo },
      primary.upstream,
      () => undefined,
      never,
      mayReplace,
    );
    const streams = `SELECT count(*) > 0 FROM pg_stat_replication WHERE application_name = 'pgcm copy' AND state = 'streaming'`;
    await eventually(async () => (await primary.ask(streams)) === true);
    const [group = assert.fail('the copy has ended')] = childrenNamed('pg_basebackup');
    process.kill(-group, 'SIGSTOP');
    setTimeout(() => process.kill(-group, 'SIGCONT'), 1_500);
    await assert.doesNotReject(copying);
  });

  it('if pg_basebackup is killed, the incomplete copy is removed', async () => {
    // With --max-rate=1M, pg_basebackup needs many seconds. So it is still running when the test kills it.
    const isSlow = `exec ${join(BINARIES, 'pg_basebackup')} --max-rate=1M "$@"`;
    const kill = (): void => {
      for (const pid of childrenNamed('pg_basebackup')) process.kill(pid, 'SIGKILL');
    };
    const killed = copy(withBackupProgram(isSlow), primary.upstream, kill, never, mayReplace);
    await assert.rejects(killed, (e) => hasCode(e, 'unavailable'));
    assert.deepEqual(
      readdirSync(member.folder).filter((name) => name.startsWith('data')),
      [],
    );
    assert.deepEqual(await findProcesses(member.options.dataDirectory), []);
  });

  // Normally pgcm builds the new copy beside the data directory. If that is impossible, it builds it in a subfolder.
  it('a copy in place overwrites the remains of an unfinished copy, and keeps complete data until the copy is complete', async () => {
    const { dataDirectory } = member.options;
    mkdirSync(dataDirectory, { mode: 0o700 });
    writeFileSync(join(dataDirectory, 'half'), '');
    await markUnfinished(member.options, 'copy');
    // With a read-only parent folder, pgcm cannot build the new copy beside the data directory.
    chmodSync(member.folder, 0o500);
    try {
      await copyData();
      assert.equal(await unfinishedWork(member.options), undefined);
      assert.ok(!existsSync(join(dataDirectory, 'half')));
      assert.ok(existsSync(join(dataDirectory, 'standby.signal')));
      writeFileSync(join(dataDirectory, 'base', 'from-before'), '');
      const [names, stop] = [readdirSync(dataDirectory), new AbortController()];
      await assert.rejects(copyData(stop.signal, () => stop.abort()));
      assert.ok(existsSync(join(dataDirectory, 'base', 'from-before')));
      await copyData();
      assert.ok(!existsSync(join(dataDirectory, 'base', 'from-before')));
      assert.deepEqual(readdirSync(dataDirectory), names);
    } finally {
      chmodSync(member.folder, 0o700);
    }
  });

  it('after a new copy, tablespaces and a symlinked pg_wal are still on their own disks', async () => {
    const [table, wal] = [join(member.folder, 'fast disk'), join(member.folder, 'wal')];
    for (const folder of [table, wal]) mkdirSync(folder);
    await primary.ask(`CREATE TABLESPACE fast LOCATION '${table}'`);
    try {
      await primary.ask('CREATE TABLE fast TABLESPACE fast AS SELECT 43 AS n');
      await copyData();
      const { dataDirectory } = member.options;
      renameSync(join(dataDirectory, 'pg_wal'), join(wal, 'pgcm-1'));
      symlinkSync(join(wal, 'pgcm-1'), join(dataDirectory, 'pg_wal'));
      await copyData();
      assert.deepEqual(readdirSync(wal), ['pgcm-2']);
      assert.deepEqual(
        readdirSync(table).filter((name) => !name.startsWith('PG_')),
        ['pgcm-2'],
      );
      await member.start();
      await member.catchesUpWith(primary);
      assert.equal(await member.ask('SELECT n FROM fast'), 43);
    } finally {
      await primary.ask('DROP TABLE IF EXISTS fast');
      await primary.ask('DROP TABLESPACE fast');
    }
  });

  it('if the disk has too little free space, the copy fails at once, and the error says how much is needed', async () => {
    await copyData();
    const reportsSize = 'echo "0/1099511627776 kB (0%), 0/1 tablespace" >&2; sleep 60';
    await assert.rejects(
      copy(withBackupProgram(reportsSize), primary.upstream, () => undefined, never, mayReplace),
      (e) =>
        hasCode(e, 'refused') &&
        /on pg02 has only [\d.]+ GB free, but the base backup of pg01 needs 1024 TB/.test(e.message),
    );
    assert.ok(existsSync(join(member.options.dataDirectory, 'PG_VERSION')));
  });

  it('if pgcm was killed just before it moved a finished copy into place, the next copy succeeds', async () => {
    await copyData();
    const { dataDirectory } = member.options;
    cpSync(dataDirectory, `${dataDirectory}.pgcm-new`, { recursive: true });
    renameSync(dataDirectory, `${dataDirectory}.pgcm-old`);
    await markUnfinished(member.options, 'copy');
    await copyData();
    assert.equal(await unfinishedWork(member.options), undefined);
    assert.ok(!existsSync(`${dataDirectory}.pgcm-old`));
    await member.start();
    await member.catchesUpWith(primary);
  });

  it('kills an orphaned pg_basebackup before starting a new copy', async () => {
    const program = join(member.folder, 'pg_basebackup');
    writeFileSync(program, '#!/bin/sh\nread line\n', { mode: 0o700 });
    const { dataDirectory } = member.options;
    const left = spawn(program, {
      env: { [DATA_DIRECTORY_VARIABLE]: dataDirectory },
      stdio: ['pipe', 'ignore', 'ignore'],
    });
    await eventually(async () => (await findProcesses(dataDirectory)).length === 1);
    await copyData();
    assert.equal(left.signalCode, 'SIGKILL');
  });

  it('a copy is refused while PostgreSQL is running on the receiving member', async () => {
    await copyData();
    await member.start();
    await assert.rejects(copyData(), (e) => hasCode(e, 'conflict') && /stop it first/.test(e.message));
    assert.equal(await member.ask('SELECT pg_is_in_recovery()'), true);
  });

  it('with --discard-data, the old data stays until the primary has read all its pages', async () => {
    await primary.ask('CREATE TABLE cold WITH (autovacuum_enabled = off) AS SELECT 1');
    await copyData();
    const file = String(await primary.ask(`SELECT pg_relation_filepath('cold')`));
    const [theirs, own] = [
      join(primary.options.dataDirectory, file),
      join(member.options.dataDirectory, file),
    ];
    const good = readFileSync(theirs);
    const reasons: string[] = [];
    const discarding = (): Promise<void> =>
      copy(
        member.options,
        primary.upstream,
        () => undefined,
        never,
        mayReplace,
        true,
        (why) => reasons.push(why),
      );
    writeFileSync(theirs, Buffer.from(good).fill(0x55, 4096, 4608));
    try {
      for (const attempt of [discarding, copyData])
        await assert.rejects(
          attempt(),
          (e) => e instanceof FailedCopy && e.message.includes(`${file}", block 0`),
        );
    } finally {
      writeFileSync(theirs, good);
    }
    chmodSync(theirs, 0);
    await assert
      .rejects(discarding(), /could not open file.*Permission denied/)
      .finally(() => chmodSync(theirs, 0o600));
    assert.deepEqual(readFileSync(own), good);
    await discarding();
    assert.equal(reasons.length, 1);
  });

  it('data of another cluster is never replaced', async () => {
    await create(member.options, never);
    await assert.rejects(copyData(), (e) => hasCode(e, 'refused') && /another cluster/.test(e.message));
    assert.ok(existsSync(join(member.options.dataDirectory, 'PG_VERSION')));
  });

  it('a running copy cannot be mistaken for a standby: pg_stat_replication does not list it under the member name', async () => {
    const running = copyData();
    const names = new Set<unknown>();
    await eventually(
      async () => {
        names.add(await primary.ask('SELECT max(application_name) FROM pg_stat_replication'));
        return names.size > 1;
      },
      { every: 0 },
    );
    await running;
    assert.ok(!names.has('pg02'), `pg_stat_replication showed these names: ${[...names].join(', ')}`);
  });
});

function childrenNamed(name: string): readonly number[] {
  const out = execFileSync('ps', ['-o', 'pid=,comm=', '--ppid', String(process.pid)], { encoding: 'utf8' });
  return out
    .split('\n')
    .map((line) => line.trim().split(/\s+/))
    .filter(([, comm]) => comm === name)
    .map(([pid]) => Number(pid));
}

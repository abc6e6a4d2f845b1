import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { after, afterEach, before, beforeEach, describe, it } from 'node:test';
import { PgBackRest } from '../../src/adapters/pgbackrest/pgbackrest.js';
import { ARCHIVE_COMMAND } from '../../src/domain/backup/backup.js';
import { runArchiveCommand } from '../../src/adapters/postgres/archive/archive.js';
import { PostgresConfigurator } from '../../src/adapters/postgres/settings/configurator.js';
import { eventually, stays } from '../support/eventually.js';
import { ArchivingMembers, readyOn, walPath } from './archiving-members.js';
import { Members, type ManagedMember } from './server-members.js';
import { becomeServerUser } from './server-process.js';
import { fillSegment } from './wal-archive.js';

/** The test has its own mount namespace, so this disk disappears with it. */
const disk = mkdtempSync('/tmp/pgcm-disk-');
execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=300m,mode=1777', 'tmpfs', disk]);
becomeServerUser();
const never = new AbortController().signal;

const filesIn = (folder: string): string[] =>
  spawnSync('find', [`${folder}/`, '-type', 'f'], { encoding: 'utf8' }).stdout.split('\n');
const fillDisk = (): unknown => spawnSync('sh', ['-c', `cat /dev/zero >>${disk}/filler`]);

describe("the archive of pgcm's backups", () => {
  let members: Members;
  let cluster: ArchivingMembers;
  let one: ManagedMember;
  let tool: PgBackRest;
  let repository: string;
  before(async () => {
    members = await Members.prepare();
  });
  after(() => members.remove());
  beforeEach(async () => {
    cluster = new ArchivingMembers(members);
    one = await cluster.first(cluster.archive.settings({ restores: false }));
    tool = new PgBackRest(one.member.options);
    await useRepository('first');
    const wanted = { revision: 1, hba: [], settings: { archive_command: ARCHIVE_COMMAND } };
    await new PostgresConfigurator(one.member.options).apply(wanted, never);
    await eventually(async () =>
      String(await one.member.ask('SHOW archive_command')).includes('--stanza=pgcm archive-push'),
    );
  });
  afterEach(async () => {
    await cluster.remove();
    for (const name of readdirSync(disk)) rmSync(join(disk, name), { recursive: true });
  });

  async function useRepository(id: string): Promise<void> {
    repository = join(one.member.folder, id);
    mkdirSync(repository);
    await tool.configure({ id, options: { path: repository }, authority: '' }, { keep: '2' });
    await tool.createStanza(never);
  }
  const isStored = (name: string): boolean =>
    filesIn(repository).some((path) => basename(path).startsWith(`${name}-`) && path.endsWith('.zst'));
  const gets = (...names: string[]): Promise<void> =>
    eventually(() => names.every(isStored), { limit: 40_000, what: `the archive has ${names.join(' ')}` });
  const breakRepository = (): void => renameSync(repository, `${repository}-away`);
  const mendRepository = (): void => renameSync(`${repository}-away`, repository);

  async function restart(meanwhile: () => void = () => undefined): Promise<void> {
    await one.server.stop('fast', never);
    await cluster.endKeepers();
    meanwhile();
    cluster.keep(one);
    await one.server.start(undefined, never);
    await cluster.promote(one, 3);
    await cluster.isIdle(one);
    await one.member.ask('CHECKPOINT');
  }

  const moveToDisk = (...names: readonly string[]): Promise<void> =>
    restart(() => {
      for (const path of names.map((name) => join(one.member.folder, name))) {
        execFileSync('mv', [path, disk]);
        symlinkSync(join(disk, basename(path)), path);
      }
    });

  /** Leaves acknowledgements for the next segments, as an earlier life of this member could. */
  async function acknowledgeAhead(): Promise<void> {
    const name = await fillSegment(one.member);
    await cluster.isIdle(one);
    const real = filesIn(one.member.options.stateDirectory).find((path) => path.endsWith(`${name}.ok`));
    assert.ok(real !== undefined, 'the push was not asynchronous');
    for (const timeline of ['00000002', '00000003'])
      for (const segment of '123456789')
        writeFileSync(join(dirname(real), `${timeline}${segment.padStart(16, '0')}.ok`), '');
    writeFileSync(join(dirname(real), '00000003.history.ok'), '');
  }

  it('trusts no acknowledgement from before a start', async () => {
    await acknowledgeAhead();
    await restart();
    assert.ok(filesIn(repository).some((path) => path.endsWith('00000003.history')));
    await gets(await fillSegment(one.member));
  });

  it('trusts no acknowledgement from another repository', async () => {
    await acknowledgeAhead();
    await useRepository('second');
    await gets(await fillSegment(one.member));
  });

  it('goes on while the disk of the state directory is full', async () => {
    await moveToDisk('state');
    fillDisk();
    await gets(await fillSegment(one.member), await fillSegment(one.member));
  });

  it('a stop ends the background process, and pgcm archives the rest', async () => {
    // pgBackRest hangs when it opens this pipe.
    const info = join(repository, 'archive/pgcm/archive.info');
    renameSync(info, `${info}-away`);
    execFileSync('mkfifo', [info]);
    const names = [await fillSegment(one.member), await fillSegment(one.member)] as const;
    const runs = (): boolean =>
      spawnSync('pgrep', ['-f', `${one.member.folder}.*archive-push:async`]).status === 0;
    await eventually(runs);
    await cluster.endKeepers();
    await one.server.stop('immediate', never);
    assert.equal(runs(), false);
    renameSync(`${info}-away`, info);
    await tool.push(walPath(one, names[1]), never);
    assert.deepEqual(names.map(isStored), [false, true]);
    cluster.keep(one);
    await gets(...names);
  });

  it('takes a file from a folder with any name', async () => {
    const command = String(await one.member.ask('SHOW archive_command'));
    const [name, folder] = [await fillSegment(one.member), join(one.member.folder, "it's 100%p")];
    await cluster.isIdle(one);
    await useRepository('second');
    symlinkSync(walPath(one), folder);
    await runArchiveCommand(one.member.options, command, { folder, name }, never);
    assert.ok(isStored(name));
  });

  it('keeps the WAL that a slot needs, even on a full disk', async () => {
    await moveToDisk('data/pg_wal');
    breakRepository();
    const old = await fillSegment(one.member);
    await one.member.ask('CHECKPOINT');
    await one.member.ask(`SELECT pg_create_physical_replication_slot('pg02', true)`);
    const needed = await fillSegment(one.member);
    await one.member.ask('CHECKPOINT');
    await one.server.stop('immediate', never);
    fillDisk();
    mendRepository();
    await eventually(() => !existsSync(walPath(one, old)), { limit: 40_000 });
    await stays(() => existsSync(walPath(one, needed)), 1_000);
  });

  it('writes a checkpoint before the waiting WAL fills the disk, so that it can be removed later', async () => {
    await moveToDisk('data/pg_wal');
    breakRepository();
    const first = await fillSegment(one.member);
    for (let i = 0; i < 11; i += 1) await fillSegment(one.member);
    await eventually(
      async () => String(await one.member.ask('SELECT redo_wal_file FROM pg_control_checkpoint()')) > first,
    );
  });

  for (const [folders, isBusy] of [
    [['data', 'state'], true],
    [['data/pg_wal'], true],
    [['data', 'state'], false],
  ] as const) {
    it(`makes room on the full disk of ${folders.join(' and ')}, ${isBusy ? 'after a' : 'without a'} checkpoint`, async () => {
      await moveToDisk(...folders);
      breakRepository();
      const names: string[] = [];
      for (let i = 0; i < 6; i += 1) {
        if (isBusy) await one.member.ask(`SELECT pg_logical_emit_message(false, '', repeat('x', 16000000))`);
        names.push(await fillSegment(one.member));
      }
      if (isBusy) await one.member.ask('CHECKPOINT');
      fillDisk();
      await one.server.stop('immediate', never);
      fillDisk();
      await assert.rejects(one.server.start(undefined, never), /almost full/);
      await stays(() => names.every((name) => existsSync(walPath(one, name))), 5_000);
      mendRepository();
      const starts = (): Promise<boolean> => one.server.start(undefined, never).then(() => true, () => false); // oxfmt-ignore
      await eventually(starts, { limit: 60_000, every: 100, what: 'PostgreSQL starts' });
      assert.deepEqual([names.filter(isStored), readyOn(one)], [names, []]);
      await cluster.promote(one, 4);
      assert.equal(await one.member.ask('SELECT count(*)::int FROM t'), 6);
    });
  }
});

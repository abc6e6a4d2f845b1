import assert from 'node:assert/strict';
import { inspect } from 'node:util';
import { after, afterEach, before, beforeEach, describe, it } from 'node:test';
import type { LostCommits } from '../../src/domain/replication/recovery.js';
import { withConnection } from '../../src/adapters/postgres/client/connection.js';
import { countLostCommits } from '../../src/operations/recovery/commits.js';
import { lookAtData, sealData, type OwnData } from '../../src/operations/recovery/own-data.js';
import { WalFiles } from '../../src/operations/recovery/wal-files.js';
import { ArchivingMembers } from './archiving-members.js';
import { disconnect, Members, type ManagedMember } from './server-members.js';
import { becomeServerUser } from './server-process.js';
import { fillSegment } from './wal-archive.js';
import { Pauses } from '../../src/adapters/postgres/archive/archive-pauses.js';
import { NO_ARCHIVE } from '../../src/domain/backup/backup.js';

becomeServerUser();
const never = new AbortController().signal;
const ROWS = 'SELECT count(*)::int FROM t';

describe('the WAL of a survivor, and of a host that returns', () => {
  let members: Members;
  let cluster: ArchivingMembers;
  let [one, two] = [] as unknown as [ManagedMember, ManagedMember];
  before(async () => {
    members = await Members.prepare();
  });
  after(() => members.remove());
  beforeEach(async () => {
    cluster = new ArchivingMembers(members);
    one = await cluster.first(`${cluster.archive.settings()}\nmax_prepared_transactions = 2`);
    two = await cluster.standbyOf(one);
  });
  afterEach(() => cluster.remove());

  const seal = (member: ManagedMember, withArchive = false): Promise<OwnData> =>
    sealData(member.member.options, withArchive, members.log, never);

  async function lostOn(
    { member, server }: ManagedMember,
    { system, lineage }: OwnData,
  ): Promise<LostCommits> {
    await server.stop('immediate', never);
    const lost = { name: 'pg01', host: 'id', api: 'pg01:8080', system, kept: lineage };
    return countLostCommits(await WalFiles.open(member.options, never), lost, never);
  }

  it('only commits that changed a table count as lost, however they were made', async () => {
    const { local } = one.member.options;
    const kept = await withConnection(local, 60_000, never, async (long) => {
      await long.query('BEGIN; INSERT INTO public.t VALUES (0)');
      for (let i = 0; i < 3; i += 1) await fillSegment(one.member);
      await one.member.ask('INSERT INTO t VALUES (1)');
      await two.member.catchesUpWith(one.member);
      const sealed = await seal(two);
      assert.equal((await lostOn(two, sealed)).count, 0);
      await long.query('COMMIT');
      return sealed;
    });
    const counted = [
      'INSERT INTO t VALUES (2)',
      'BEGIN; SAVEPOINT s; DELETE FROM t WHERE n = 2; RELEASE s; COMMIT',
      'CREATE TABLE u ()',
      "BEGIN; UPDATE t SET n = 3; PREPARE TRANSACTION 'p'",
    ];
    const others = [
      "COMMIT PREPARED 'p'",
      "SELECT pg_logical_emit_message(true, 'pgcm', 'test row')",
      'SELECT pg_current_xact_id()',
      'ANALYZE t',
      'SELECT pg_switch_wal()',
      'BEGIN; INSERT INTO t VALUES (4); ROLLBACK',
    ];
    for (const sql of [...counted, ...others, 'INSERT INTO t VALUES (5)']) await one.member.ask(sql);
    const { count, first = '', last = '', doubt } = await lostOn(one, kept);
    assert.deepEqual([count, doubt], [counted.length + 2, '']);
    assert.ok((kept.lastCommit ?? '') < first && first < last && Date.now() - Date.parse(first) < 60_000);
  });

  it('the commits of later promotions among the lost hosts count too', async () => {
    const kept = await seal(two);
    for (const timeline of [3, 5]) {
      await one.member.ask('INSERT INTO t VALUES (1)');
      await one.server.stop('immediate', never);
      await one.server.start(undefined, never);
      await cluster.promote(one, timeline);
    }
    await one.member.ask('INSERT INTO t VALUES (1)');
    const { count, doubt } = await lostOn(one, kept);
    assert.deepEqual([count, doubt], [3, '']);
  });

  it('the count is a lower limit if PostgreSQL has removed WAL', async () => {
    const kept = await seal(two);
    await one.member.ask("SELECT pg_drop_replication_slot('pg02')");
    for (let i = 0; i < 3; i += 1) await cluster.archive.gets(await fillSegment(one.member));
    await cluster.isIdle(one);
    await one.member.ask('CHECKPOINT');
    await one.member.ask('INSERT INTO t VALUES (1)');
    const { count, doubt } = await lostOn(one, kept);
    assert.equal(count, 1);
    assert.match(doubt, /has removed/);
  });

  it('a survivor gets the later WAL of the archive, also across a promotion', async () => {
    assert.equal((await lookAtData(two.member.options, never)).archive, 'nothing');
    await disconnect(two.member);
    await two.server.stop('fast', never);
    // As after a restart without a primary.
    const pauses = await Pauses.read(two.member.options.dataDirectory);
    pauses.pause('restore_command');
    await pauses.write();
    await fillSegment(one.member);
    await one.server.stop('fast', never);
    await one.server.start(undefined, never);
    await cluster.promote(one, 4);
    await cluster.archive.gets(await fillSegment(one.member), '00000003.history', '00000004.history');
    await cluster.isIdle(one);
    await one.member.ask('INSERT INTO t VALUES (1)');
    const found = await lookAtData(two.member.options, never);
    const facts = inspect({ found, archive: cluster.archive.names() }, { depth: 4 });
    assert.deepEqual([found.archive, found.hasOtherBranch], ['later', false], facts);
    const kept = await seal(two, true);
    assert.equal(kept.lineage.at(-1)?.timeline, 4);
    assert.equal((await lostOn(one, kept)).count, 1);
    cluster.archive.set('failing');
    await two.server.start(undefined, never);
    await cluster.promote(two, 21);
    assert.equal(await two.member.ask(ROWS), 2);
  });

  it('a survivor without restore_command knows of the archive, and reads it once that is set', async () => {
    await disconnect(two.member);
    await two.server.stop('fast', never);
    await cluster.archive.gets(await fillSegment(one.member));
    const archiveWith = async (settings: string): Promise<OwnData['archive']> => {
      two.member.configure(settings);
      return (await lookAtData(two.member.options, never)).archive;
    };
    assert.equal(await archiveWith("restore_command = ''"), 'write-only');
    assert.equal(await archiveWith(`archive_command = '${NO_ARCHIVE}'`), 'none');
    assert.equal(await archiveWith("archive_library = 'basic_archive'"), 'write-only');
    assert.equal(await archiveWith('archive_mode = off'), 'none');
    assert.equal(await archiveWith(`restore_command = '${cluster.archive.restoreCommand}'`), 'later');
  });

  it('a survivor keeps its own commits if the archive has gone another way', async () => {
    await disconnect(two.member);
    await one.member.ask('INSERT INTO t VALUES (1)');
    await one.server.stop('immediate', never);
    await cluster.promote(two, 3);
    await cluster.archive.gets(await fillSegment(two.member), '00000003.history');
    const found = await lookAtData(one.member.options, never);
    assert.deepEqual([found.archive, found.hasOtherBranch], ['nothing', true]);
    assert.deepEqual((await seal(one, true)).lineage, found.lineage);
  });
});

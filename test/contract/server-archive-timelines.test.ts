import assert from 'node:assert/strict';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, afterEach, before, beforeEach, describe, it } from 'node:test';
import { pauseForPromotionInFile } from '../../src/adapters/postgres/promotion/restore-command.js';
import { eventually, stays } from '../support/eventually.js';
import { ArchivingMembers, backlogOf, shows } from './archiving-members.js';
import { Members } from './server-members.js';
import { becomeServerUser } from './server-process.js';
import { fillSegment, type WalArchive } from './wal-archive.js';
import { mayReplace } from '../support/permits.js';

becomeServerUser();
const never = new AbortController().signal;
const ROWS = 'SELECT count(*)::int FROM t';

describe('timelines and the WAL archive', () => {
  let members: Members;
  let cluster: ArchivingMembers;
  let archive: WalArchive;
  before(async () => {
    members = await Members.prepare();
  });
  after(() => members.remove());
  beforeEach(() => {
    cluster = new ArchivingMembers(members);
    ({ archive } = cluster);
  });
  afterEach(() => cluster.remove());

  it('neither an abandoned history file in the archive nor a hanging archive stops a start', async () => {
    const one = await cluster.first();
    const fork = String(await one.member.ask('SELECT pg_current_wal_lsn()'));
    const parent = readFileSync(join(archive.files, '00000002.history'), 'utf8');
    writeFileSync(join(archive.files, '00000003.history'), `${parent}\n2\t${fork}\tabandoned\n`);
    await one.member.ask('INSERT INTO t VALUES (1)');
    await one.server.stop('fast', never);
    await one.server.start(undefined, never);
    assert.equal(await one.member.ask(ROWS), 1);
    await one.server.stop('fast', never);
    archive.set('hanging');
    await one.server.start(undefined, never);
    await cluster.promote(one, 4);
    assert.equal(await one.member.ask(ROWS), 1);
    await shows(one, 'restore_command', archive.restoreCommand);
  });

  it('a standby that cannot stream gets its restore_command back, and catches up from the archive', async () => {
    const one = await cluster.first();
    const two = await cluster.standbyOf(one);
    await two.server.stop('fast', never);
    await archive.gets(await fillSegment(one.member));
    await two.server.start(undefined, never);
    await eventually(async () => (await two.member.ask(ROWS)) === 1);
  });

  it('nothing of a failed promotion reaches the archive', async () => {
    const one = await cluster.first();
    const two = await cluster.standbyOf(one);
    await one.member.ask('INSERT INTO t VALUES (1)');
    await two.member.catchesUpWith(one.member);
    await cluster.isIdle(one);
    const before = archive.names();
    await two.server.promote(4, never);
    await two.member.ask('SELECT pg_switch_wal()');
    await stays(() => archive.names().length === before.length, 1_200);
    await two.server.stop('immediate', never);
    await two.server.start(one.member.upstream, never);
    // The history file, a placeholder, the .partial file and a segment.
    await eventually(async () => (await backlogOf(two)).files === 4);
    await two.server.stop('fast', never);
    await two.server.rewind(one.member.upstream, never, mayReplace);
    await two.server.start(one.member.upstream, never);
    await cluster.isIdle(two);
    assert.deepEqual(archive.names(), before);
    await shows(two, 'archive_command', archive.archiveCommand);
    await shows(two, 'restore_command', archive.restoreCommand);
  });

  it('if a member continues the timeline of its failed promotion, a restore follows it across skipped numbers', async () => {
    const one = await cluster.first(archive.settings({ restores: false }));
    await archive.takeBackup(one.member.folder, one.member.upstream.port);
    await one.member.ask('INSERT INTO t VALUES (1)');
    await cluster.isIdle(one);
    await one.server.stop('immediate', never);
    await one.server.start(undefined, never);
    await one.server.promote(4, never);
    await one.member.ask('SELECT pg_switch_wal()');
    await one.server.stop('immediate', never);
    await one.server.start(undefined, never);
    await cluster.promote(one, 7);
    await archive.gets(await fillSegment(one.member));
    await cluster.isIdle(one);
    const order = archive.histories().map((name) => Number.parseInt(name, 16));
    assert.deepEqual(order.filter((n) => n > 4), [7, 6, 5]); // oxfmt-ignore
    assert.deepEqual(order.filter((n) => n <= 4), [2, 4, 3]); // oxfmt-ignore
    assert.equal(await archive.restore(ROWS), 2);
    assert.equal(await one.member.ask('SELECT failed_count::int FROM pg_stat_archiver'), 0);
  });

  it('with archive_mode = always, a standby does not archive its own failed promotion either', async () => {
    const one = await cluster.first(archive.settings({ mode: 'always' }));
    await one.server.stop('immediate', never);
    await one.server.start(undefined, never);
    await one.server.promote(3, never);
    await one.member.ask('SELECT pg_switch_wal()');
    await one.server.stop('immediate', never);
    await one.server.start(undefined, never);
    const ofPromotion = (): string[] => archive.names().filter((name) => name.startsWith('00000003'));
    await stays(() => ofPromotion().length === 0, 1_200);
    await cluster.promote(one, 4);
    await archive.gets('00000003.history', '00000004.history');
    await eventually(() => ofPromotion().length >= 2);
  });

  it('a new pgcm process ends the pauses of a promotion, and puts back values from ALTER SYSTEM', async () => {
    const one = await cluster.first();
    await cluster.endKeepers();
    const own = (command: string): string => `${command} # it's \\ mine`;
    await one.member.ask(`ALTER SYSTEM SET archive_command = $x$${own(archive.archiveCommand)}$x$`);
    await one.member.ask(`ALTER SYSTEM SET restore_command = $x$${own(archive.restoreCommand)}$x$`);
    await one.server.stop('fast', never);
    await one.server.start(undefined, never);
    await pauseForPromotionInFile(one.member.options, never);
    await shows(one, 'archive_command', '');
    await cluster.promote(one, 3);
    cluster.keep(one);
    await archive.gets('00000003.history');
    await shows(one, 'archive_command', own(archive.archiveCommand));
    await shows(one, 'restore_command', own(archive.restoreCommand));
    const file = readFileSync(join(one.member.options.dataDirectory, 'postgresql.auto.conf'), 'utf8');
    assert.doesNotMatch(file, /paused/);
  });

  it('the primary fills gaps between the history files in the archive, and warns of an abandoned one', async () => {
    const one = await cluster.first();
    for (const timeline of [4, 5]) {
      await one.server.stop('fast', never);
      await one.server.start(undefined, never);
      await cluster.promote(one, timeline);
      await archive.gets(`0000000${timeline}.history`, '00000003.history');
    }
    await cluster.endKeepers();
    const real = readFileSync(join(archive.files, '00000004.history'));
    for (const name of ['00000003.history', '00000004.history']) rmSync(join(archive.files, name));
    writeFileSync(join(archive.files, '00000006.history'), '5\t0/9000000\tabandoned\n');
    await one.server.stop('fast', never);
    await one.server.start(undefined, never);
    await cluster.promote(one, 7);
    writeFileSync(join(archive.files, '00000008.history'), '7\t0/9000000\tabandoned\n');
    cluster.keep(one);
    await archive.gets('00000003.history', '00000004.history');
    assert.deepEqual(readFileSync(join(archive.files, '00000004.history')), real);
    await cluster.isIdle(one);
    await eventually(() => JSON.stringify(members.log.lines).includes('has the file 00000008.history'));
  });
});

import assert from 'node:assert/strict';
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, afterEach, before, beforeEach, describe, it } from 'node:test';
import { PgBackRest } from '../../src/adapters/pgbackrest/pgbackrest.js';
import { PostgresConfigurator } from '../../src/adapters/postgres/settings/configurator.js';
import { ARCHIVE_COMMAND } from '../../src/domain/backup/backup.js';
import { eventually } from '../support/eventually.js';
import { ArchivingMembers, walPath } from './archiving-members.js';
import { disconnect, Members, type ManagedMember } from './server-members.js';
import { becomeServerUser } from './server-process.js';
import { fillSegment } from './wal-archive.js';
import { mayReplace } from '../support/permits.js';

becomeServerUser();
const never = new AbortController().signal;

describe('the WAL that the primary has removed', () => {
  let members: Members;
  let cluster: ArchivingMembers;
  let one: ManagedMember;
  let two: ManagedMember;
  before(async () => void (members = await Members.prepare()));
  after(() => members.remove());
  beforeEach(async () => {
    cluster = new ArchivingMembers(members);
    one = await cluster.first(cluster.archive.settings({ restores: false }));
    two = await cluster.standbyOf(one);
    const path = join(one.member.folder, 'repository');
    mkdirSync(path);
    for (const { member } of [one, two]) {
      const tool = new PgBackRest(member.options);
      await tool.configure({ id: 'a', options: { path }, authority: '' }, { keep: '2' });
      if (member === one.member) await tool.createStanza(never);
      const wanted = { revision: 1, hba: [], settings: { archive_command: ARCHIVE_COMMAND } };
      await new PostgresConfigurator(member.options).apply(wanted, never);
      await eventually(async () =>
        String(await member.ask('SHOW archive_command')).includes('--stanza=pgcm'),
      );
    }
    await one.member.ask('INSERT INTO t VALUES (1)');
    await one.member.ask('CHECKPOINT');
    await two.member.catchesUpWith(one.member);
  });
  afterEach(() => cluster.remove());

  async function removeWal(primary: ManagedMember): Promise<void> {
    const { member } = primary;
    await fillSegment(member);
    const last = await fillSegment(member);
    await fillSegment(member);
    await cluster.isIdle(primary);
    await member.ask(
      'SELECT pg_replication_slot_advance(slot_name, pg_current_wal_lsn()) FROM pg_replication_slots',
    );
    await member.ask('CHECKPOINT');
    assert.ok(!readdirSync(walPath(primary)).includes(last));
  }

  async function catchesUp(
    { member, server }: ManagedMember,
    { member: primary }: ManagedMember,
  ): Promise<void> {
    await server.start(primary.upstream, never);
    const found = await server.compare(primary.upstream, never);
    assert.ok(found.kind === 'unknown' && found.lacksWalAfter !== undefined, found.kind);
    assert.equal(await server.fetchWal(primary.upstream, never), 'fetched');
    await streams(member, primary);
  }

  async function streams(member: ManagedMember['member'], primary: ManagedMember['member']): Promise<void> {
    const sum = 'SELECT sum(n)::int FROM t';
    await primary.ask('INSERT INTO t VALUES (1)');
    const wanted = await primary.ask(sum);
    await eventually(async () => (await member.ask(sum).catch(() => 0)) === wanted, { limit: 40_000 }).catch(
      () => assert.fail(readFileSync(member.options.logFile, 'utf8').slice(-3_000)),
    );
  }

  it('comes from the archive, across promotions and unused timeline numbers', async () => {
    await two.server.stop('immediate', never);
    await fillSegment(one.member);
    for (const timeline of [4, 7]) {
      await one.server.stop('immediate', never);
      await one.server.start(undefined, never);
      await cluster.promote(one, timeline);
    }
    await removeWal(one);
    await catchesUp(two, one);
    assert.equal(await two.member.ask('SHOW restore_command'), '');
  });

  it('reaches a former primary only after its rewind, and brings back nothing that was undone', async () => {
    await disconnect(two.member);
    await one.member.ask('INSERT INTO t VALUES (1000)');
    await one.server.stop('immediate', never);
    await cluster.promote(two, 3);
    await removeWal(two);
    // The control file is still before the fork.
    assert.equal(await one.server.fetchWal(two.member.upstream, never), 'none');
    await one.server.rewind(two.member.upstream, never, mayReplace);
    await one.server.start(two.member.upstream, never);
    await one.server.fetchWal(two.member.upstream, never);
    await streams(one.member, two.member);
  });

  it('is not used if it contradicts what the standby has replayed', async () => {
    await disconnect(two.member);
    const position = String(await two.member.ask('SELECT pg_last_wal_replay_lsn()'));
    const ask = (field: string): Promise<unknown> =>
      one.member.ask(`SELECT ${field} FROM pg_walfile_name_offset('${position}')`);
    const path = walPath(two, String(await ask('file_name')));
    const content = readFileSync(path);
    content.write('other', Number(await ask('file_offset')) - 8);
    writeFileSync(path, content);
    await removeWal(one);
    assert.equal(await two.server.fetchWal(one.member.upstream, never), 'foreign');
    assert.ok(readFileSync(path).equals(content));
  });
});

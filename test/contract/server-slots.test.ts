import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { keepSlots } from '../../src/adapters/postgres/slots/slots.js';
import { withConnection } from '../../src/adapters/postgres/client/connection.js';
import { unsafeSettings } from '../../src/adapters/postgres/settings/unsafe-settings.js';
import { eventually } from '../support/eventually.js';
import type { Member } from './server-member.js';
import { Members } from './server-members.js';
import { becomeServerUser, freePort } from './server-process.js';

becomeServerUser();
const never = new AbortController().signal;

describe('the replication slots of a member', () => {
  let fixture: Members;
  let primary: Member;
  let standby: Member;
  before(async () => {
    fixture = await Members.prepare();
    const { old, next } = await fixture.startPair();
    [primary, standby] = [old, next];
  });
  after(() => fixture.remove());

  const slotsOf = (member: Member): Promise<unknown> =>
    member.ask(`SELECT string_agg(slot_name, ',' ORDER BY slot_name) FROM pg_replication_slots`);

  it('every member has a slot for each of its peers, and the slots of former members are removed', async () => {
    await primary.ask(`SELECT pg_create_physical_replication_slot('backup')`);
    await keepSlots(primary.options, ['pg01', 'pg02', 'PG-03'], undefined, never);
    await keepSlots(standby.options, ['pg01', 'pg02', 'PG-03'], primary.upstream, never);
    assert.equal(await slotsOf(primary), 'backup,pg02,pg_03');
    assert.equal(await slotsOf(standby), 'pg01,pg_03');
    // Remove both standbys from the member list. The slot of pg02 stays until pg02 disconnects.
    await keepSlots(primary.options, ['pg01'], undefined, never);
    assert.equal(await slotsOf(primary), 'backup,pg02');
    await standby.end();
    await keepSlots(primary.options, ['pg01'], undefined, never);
    assert.equal(await slotsOf(primary), 'backup');
    await standby.start();
  });

  it('the slots of a standby advance with the slots of the primary, so that the standby can remove old WAL', async () => {
    const members = ['pg01', 'pg02', 'pg03'];
    await keepSlots(primary.options, members, undefined, never);
    await keepSlots(standby.options, members, primary.upstream, never);
    const position = (member: Member, slot: string): Promise<unknown> =>
      member.ask(`SELECT restart_lsn::text FROM pg_replication_slots WHERE slot_name = '${slot}'`);
    const before = await position(standby, 'pg01');
    await primary.ask('INSERT INTO t SELECT generate_series(1, 10000)');
    await primary.ask('CHECKPOINT');
    await primary.ask(`SELECT pg_replication_slot_advance('pg03', pg_current_wal_flush_lsn())`);
    await standby.catchesUpWith(primary);
    await standby.ask('CHECKPOINT');
    await keepSlots(standby.options, members, primary.upstream, never);
    assert.equal(await position(standby, 'pg03'), await position(primary, 'pg03'));
    assert.notEqual(await position(standby, 'pg01'), before);
    assert.equal(
      await position(standby, 'pg01'),
      await standby.ask('SELECT redo_lsn::text FROM pg_control_checkpoint()'),
    );
  });

  it('the rounds of both members log in to the primary only if a slot can advance', async () => {
    const members = ['pg01', 'pg02', 'pg03'];
    const rounds = async (): Promise<void> => {
      await keepSlots(primary.options, members, undefined, never);
      // Nothing listens there.
      await keepSlots(standby.options, members, { ...primary.upstream, port: await freePort() }, never);
    };
    const sessions = (): Promise<unknown> =>
      primary.ask(
        `SELECT array_agg(pid) FROM pg_stat_activity WHERE query LIKE '%pg_replication_slots%' AND pid <> pg_backend_pid()`,
      );
    await standby.ask(`SELECT pg_replication_slot_advance('pg03', pg_last_wal_replay_lsn())`);
    await rounds();
    const kept = await sessions();
    assert.equal((kept as readonly unknown[]).length, 1);
    await primary.ask('INSERT INTO t VALUES (1)');
    await standby.catchesUpWith(primary);
    await assert.rejects(rounds());
    assert.deepEqual(await sessions(), kept);
  });

  it('pgcm finds settings that can lose commits or let slots fill the disk', async () => {
    await primary.ask(`ALTER SYSTEM SET max_slot_wal_keep_size = '1GB'`);
    await primary.ask('ALTER ROLE replicator SET synchronous_commit = remote_apply');
    await primary.ask('SELECT pg_reload_conf()');
    const found = async (): Promise<readonly string[]> =>
      (await withConnection(primary.options.local, 30_000, never, unsafeSettings)).filter(
        (text) => !text.includes('has a bug'),
      );
    await eventually(async () => (await found()).length === 0);
    await primary.ask(`ALTER SYSTEM SET max_slot_wal_keep_size = -1`);
    await primary.ask('ALTER SYSTEM SET synchronous_commit = local');
    await primary.ask('ALTER ROLE replicator SET synchronous_commit = off');
    await primary.ask(`ALTER DATABASE postgres SET synchronous_commit = 'local'`);
    await primary.ask('SELECT pg_reload_conf()');
    await eventually(async () => (await found()).length === 4);
    assert.deepEqual(await found(), [
      'database postgres has synchronous_commit=local',
      'role replicator has synchronous_commit=off',
      'this server has max_slot_wal_keep_size = -1',
      'this server has synchronous_commit = local',
    ]);
  });
});

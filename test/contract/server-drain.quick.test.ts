import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { LocalOldPrimary } from '../../src/adapters/postgres/promotion/old-primary.js';
import { eventually } from '../support/eventually.js';
import type { Member } from './server-member.js';
import { Members } from './server-members.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

const never = new AbortController().signal;

describe('the old primary of a switchover, whose clients commit asynchronously', () => {
  let members: Members;
  let old: Member;
  let next: Member;
  const on = ({ options }: Member): LocalOldPrimary => new LocalOldPrimary(options, () => undefined);
  before(async () => {
    members = await Members.prepare();
    ({ old, next } = await members.startPair());
    await old.ask('ALTER SYSTEM SET synchronous_commit = off');
    await old.ask(`ALTER SYSTEM SET synchronous_standby_names = 'pg02'`);
    await old.ask('SELECT pg_reload_conf()');
    await eventually(async () => (await old.ask('SELECT sync_state FROM pg_stat_replication')) === 'sync');
  });
  after(() => members.remove());

  const drains = {
    itself: () => on(old).drain('pg02', never),
    'another member': () => on(next).drain('pg02', never, old.upstream),
  };
  for (const [by, drain] of Object.entries(drains))
    it(`is drained by ${by} only when the target has every commit`, async () => {
      const receiver = Number(await next.ask('SELECT pid FROM pg_stat_wal_receiver'));
      const waits = `SELECT count(*) > 0 FROM pg_stat_activity WHERE wait_event = 'SyncRep'`;
      let isDrained = false;
      let position: unknown;
      process.kill(receiver, 'SIGSTOP');
      try {
        position = await old.ask('INSERT INTO t VALUES (0) RETURNING pg_current_wal_insert_lsn()');
        void drain().then(() => (isDrained = true));
        await eventually(async () => isDrained || (await old.ask(waits)) === true);
        assert.equal(isDrained, false);
        // A frozen standby cannot show whether the commit waits for its flush, or only for its write.
        const sql = await old.ask(`SELECT query FROM pg_stat_activity WHERE wait_event = 'SyncRep'`);
        assert.doesNotMatch(String(sql), /remote_write/);
      } finally {
        process.kill(receiver, 'SIGCONT');
      }
      await eventually(() => isDrained);
      assert.equal(await next.ask(`SELECT pg_last_wal_receive_lsn() > '${String(position)}'`), true);
    });

  it('waits for the replay, and for that of the target', async () => {
    const primary = on(old);
    assert.equal(await primary.untilReplayed('pg03', 500, never), false);
    await next.ask('SELECT pg_wal_replay_pause()');
    await eventually(async () => (await next.ask('SELECT pg_get_wal_replay_pause_state()')) === 'paused');
    assert.equal(await primary.untilReplayed('pg02', 500, never), false);
    await next.ask('SELECT pg_wal_replay_resume()');
    assert.equal(await primary.untilReplayed('pg02', 15_000, never), true);
  });
});

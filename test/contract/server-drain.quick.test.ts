import assert from 'node:assert/strict';
import { after, afterEach, before, beforeEach, describe, it } from 'node:test';
import type { Client } from 'pg';
import { sendSignal } from '../../src/adapters/postgres/process/processes.js';
import { LocalOldPrimary } from '../../src/adapters/postgres/promotion/old-primary.js';
import { eventually } from '../support/eventually.js';
import { clientOf } from './postgres-client.js';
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

describe('the shutdown of an old primary, on which a direct client has committed since the drain', () => {
  let members: Members;
  let old: Member;
  let next: Member;
  let primary: LocalOldPrimary;
  let givenUp: number;
  before(async () => (members = await Members.prepare()));
  beforeEach(async () => {
    ({ old, next } = await members.startPair());
    await old.ask(`ALTER SYSTEM SET synchronous_standby_names = 'pg02'`);
    await old.ask(`ALTER SYSTEM SET wal_writer_delay = '10s'`);
    await old.ask('SELECT pg_reload_conf()');
    await eventually(async () => (await old.ask('SELECT sync_state FROM pg_stat_replication')) === 'sync');
    primary = new LocalOldPrimary(old.options, () => undefined);
    await primary.drain('pg02', never);
    givenUp = 0;
  });
  afterEach(() => members.removeAll());
  after(() => members.remove());

  async function commit(): Promise<Client> {
    const { socketDir: host, port } = old.options.local;
    const client = clientOf({ host, port });
    await client.connect();
    await client.query('SET synchronous_commit = off');
    await client.query('INSERT INTO t VALUES (-1)');
    return client;
  }

  async function freeze(member: Member, condition: string): Promise<() => void> {
    const pid = Number(await member.ask(`SELECT pid FROM pg_stat_activity WHERE ${condition}`));
    sendSignal(pid, 'SIGSTOP');
    return () => void sendSignal(pid, 'SIGCONT');
  }

  function shutDown(onGiveUp = (): void => undefined): Promise<boolean> {
    const giveUp = (): Promise<void> => Promise.resolve(void (givenUp += 1)).then(onGiveUp);
    return primary.shutDown(3_000, never, { name: 'pg02', giveWay: () => Promise.resolve(), giveUp });
  }

  const hasCommit = (member: Member): Promise<void> =>
    eventually(async () => (await member.ask('SELECT min(n) FROM t')) === -1);

  for (const [what, condition] of [
    ['its checkpoint hangs', `backend_type = 'checkpointer'`],
    ['a backend does not exit', `query LIKE 'INSERT%'`],
  ] as const)
    it(`sends that commit before it is cut short because ${what}`, async () => {
      const client = await commit();
      await freeze(old, condition);
      assert.deepEqual([await shutDown(), givenUp], [false, 0]);
      await hasCommit(next);
      await client.end();
    });

  it('gives up, and is not cut short, if the target does not confirm that commit', async () => {
    const thaws = [
      await freeze(next, `backend_type = 'walreceiver'`),
      await freeze(old, `backend_type = 'checkpointer'`),
    ];
    await (await commit()).end();
    assert.deepEqual([await shutDown(() => thaws.forEach((thaw) => thaw())), givenUp], [true, 1]);
    await old.start();
    await hasCommit(old);
  });
});

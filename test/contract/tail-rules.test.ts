/** Tails that PostgreSQL has really written, one for each rule. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { after, afterEach, before, describe, it } from 'node:test';
import { WalSpool } from '../../src/adapters/postgres/archive/wal-spool.js';
import { walFileName } from '../../src/adapters/postgres/wal/timeline-history.js';
import { pageChecksum } from '../../src/adapters/postgres/tail/page-checksum.js';
import { viewOf } from '../../src/adapters/postgres/wal/wal-format.js';
import type { TailRule } from '../../src/domain/replication/tail.js';
import { parsePosition } from '../../src/domain/replication/wal-position.js';
import { eventually } from '../support/eventually.js';
import { clientOf } from './postgres-client.js';
import type { Member } from './server-member.js';
import { Members } from './server-members.js';
import { becomeServerUser } from './server-process.js';
import { edit, EVICT, Failover, FILLER, inData, SWITCH_SEGMENT } from './tail-members.js';

becomeServerUser();

const SEGMENT = 2n ** 24n;
const UPDATE = 'UPDATE t SET n = -n';
const SWITCH = [UPDATE, SWITCH_SEGMENT, UPDATE];
const PREPARE = `BEGIN; ${UPDATE}; PREPARE TRANSACTION 'p'`;
const PREPARING = 'max_prepared_transactions = 2';

const setting = (name: string, value: string) => async (member: Member) => {
  await member.ask(`ALTER SYSTEM SET ${name} = ${value}`);
  await member.ask('SELECT pg_reload_conf()');
  await eventually(async () => (await member.ask(`SHOW ${name}`)) === value);
};

/** Lets PostgreSQL write what the statement has changed, and then puts the table's old page back. */
const onlyInMap = (statement: string) => async (member: Member) => {
  const table = inData(member, String(await member.ask(`SELECT pg_relation_filepath('other')`)));
  const earlier = readFileSync(table);
  await member.ask(statement);
  await member.ask(EVICT);
  writeFileSync(table, earlier);
};

interface Case {
  readonly before?: Parameters<typeof Failover.after>[1];
  readonly tail: Parameters<typeof Failover.after>[2];
  readonly settings?: string;
  readonly expected: TailRule | 'removable' | 'none';
}

const cases: Readonly<Record<string, Case>> = {
  'no tail': { tail: [], expected: 'none' },
  'a page that was written': { before: FILLER, tail: [UPDATE, EVICT], expected: 'page' },
  'a written page that the replay overwrites': {
    before: [...FILLER, 'UPDATE other SET n = 2', 'SELECT count(*) FROM filler WHERE id > 0', EVICT],
    tail: ['UPDATE other SET n = 3', EVICT],
    expected: 'removable',
  },
  'images for wal_consistency_checking': {
    settings: 'wal_consistency_checking = heap',
    before: [...FILLER, 'UPDATE other SET n = 2', EVICT],
    tail: ['UPDATE other SET n = 3', EVICT],
    expected: 'removable',
  },
  'compressed images': {
    settings: 'wal_compression = on',
    before: [UPDATE],
    tail: ['UPDATE other SET n = 3', UPDATE],
    expected: 'removable',
  },
  'savepoints on both sides of the fork': {
    before: [`BEGIN; SAVEPOINT a; ${UPDATE}; SAVEPOINT b; ${UPDATE}; ROLLBACK TO b; COMMIT`],
    tail: [`BEGIN; SAVEPOINT a; ${UPDATE}; SAVEPOINT b; ${UPDATE}; ROLLBACK TO b; COMMIT`],
    expected: 'removable',
  },
  ...Object.fromEntries(
    Object.entries({
      'a row lock': 'SELECT FROM other FOR UPDATE',
      'an insert': 'INSERT INTO other VALUES (2)',
      'a COPY': `COPY other FROM PROGRAM 'echo 2'`,
      'an update': 'UPDATE other SET n = 2',
      'a delete': 'DELETE FROM other',
    }).map(([what, statement]): [string, Case] => [
      `${what} that has reached only the visibility map`,
      { before: ['VACUUM FREEZE other', ...FILLER], tail: [onlyInMap(statement)], expected: 'page' },
    ]),
  ),
  'a row lock that has not reached that map': {
    before: ['VACUUM FREEZE other', 'CHECKPOINT'],
    tail: ['SELECT FROM other FOR UPDATE'],
    expected: 'removable',
  },
  'a checkpoint': { tail: [UPDATE, 'CHECKPOINT'], expected: 'checkpoint' },
  'full_page_writes off for a while': {
    before: [setting('full_page_writes', 'off'), UPDATE, setting('full_page_writes', 'on')],
    tail: ['UPDATE other SET n = 3'],
    expected: 'full-page-writes',
  },
  'a dropped table': { tail: ['DROP TABLE other'], expected: 'record' },
  'a new table': { tail: ['CREATE TABLE new (n int)'], expected: 'record' },
  'a truncation by VACUUM': { before: ['DELETE FROM t'], tail: ['VACUUM t'], expected: 'record' },
  'a prepared transaction': { settings: PREPARING, tail: [PREPARE], expected: 'record' },
  'the commit of a prepared transaction': {
    settings: PREPARING,
    before: [PREPARE],
    tail: [`COMMIT PREPARED 'p'`],
    expected: 'record',
  },
  'a multixact': {
    tail: ['BEGIN; SELECT FROM other FOR SHARE; SAVEPOINT a; UPDATE other SET n = 2; COMMIT'],
    expected: 'record',
  },
  'a replication origin': {
    before: [`SELECT pg_replication_origin_create('o')`],
    tail: [
      `BEGIN; SELECT pg_replication_origin_session_setup('o'); SELECT pg_replication_origin_xact_setup('1/1', now()); ${UPDATE}; COMMIT`,
    ],
    expected: 'record',
  },
  'more than 128 MB': {
    tail: [`SELECT pg_logical_emit_message(true, 'test', repeat('x', 20000000)) FROM generate_series(1, 7)`],
    expected: 'length',
  },
  'a record that fills two segments': {
    tail: [`SELECT pg_logical_emit_message(true, 'test', repeat('x', 35000000))`, UPDATE],
    expected: 'removable',
  },
  'a fork at the beginning of a segment': { before: [SWITCH_SEGMENT], tail: [UPDATE], expected: 'removable' },
  'a switch to the next segment': { tail: SWITCH, expected: 'removable' },
  'a complete segment, and a restore_command': {
    settings: `restore_command = 'false'`,
    tail: SWITCH,
    expected: 'archive',
  },
  'a part of a segment, and a restore_command': {
    settings: `restore_command = 'false'`,
    tail: [UPDATE],
    expected: 'removable',
  },
};

describe('the verdict on a tail', () => {
  let members: Members;
  before(async () => {
    members = await Members.prepare();
  });
  afterEach(() => members.removeAll());
  after(() => members.remove());

  for (const [what, { before: earlier = [], tail, settings, expected }] of Object.entries(cases))
    it(`with ${what}: ${expected}`, async () => {
      const failover = await Failover.after(members, earlier, tail, settings);
      assert.equal(await failover.verdict(), expected);
      if (expected !== 'removable') return;
      await failover.cut();
      await failover.rejoin();
    });

  /** @returns the verdict after the old primary's map has got these bits for the table `other` */
  async function editingMap(failover: Failover) {
    const { old, next } = failover;
    const map = `${String(await next.ask(`SELECT pg_relation_filepath('other')`))}_vm`;
    return async (bits: number, isTorn = false) => {
      edit(old, map, 0, 8_192, (page) => {
        page[24] = bits;
        page.writeUInt16LE(pageChecksum(viewOf(page), 0) ^ Number(isTorn), 8);
      });
      return failover.verdict();
    };
  }

  it('a bit that was cleared without any WAL keeps the tail, unless all successors get the same change', async () => {
    const failover = await Failover.after(members, ['VACUUM FREEZE other', 'CHECKPOINT'], [UPDATE]);
    const { next } = failover;
    const verdictWith = await editingMap(failover);
    assert.deepEqual(
      [await verdictWith(3), await verdictWith(3, true), await verdictWith(0), await verdictWith(1)],
      ['removable', 'map-bits', 'map-bits', 'map-bits'],
    );
    await next.ask(`SELECT pg_create_physical_replication_slot('pg03', true)`);
    for (const statement of ['SELECT FROM other FOR UPDATE', 'CHECKPOINT']) await next.ask(statement);
    assert.equal(await failover.verdict(), 'removable');
    failover.successors = ['pg03'];
    assert.equal(await failover.verdict(), 'map-bits');
    const follow = () => next.ask(`SELECT pg_replication_slot_advance('pg03', pg_current_wal_flush_lsn())`);
    let verdict: string | undefined;
    const judging = failover.verdict().then((result) => (verdict = result));
    await eventually(() => follow().then(() => verdict !== undefined));
    assert.equal(await judging, 'removable');
  });

  it('so does an all-visible bit of a page that is not frozen', async () => {
    const verdictWith = await editingMap(await Failover.after(members, [], [UPDATE]));
    assert.deepEqual([await verdictWith(1), await verdictWith(0)], ['removable', 'map-bits']);
  });

  it('a bit that the primary has set after the fork does not keep the tail', async () => {
    const failover = await Failover.after(members, ['INSERT INTO other VALUES (2)', 'CHECKPOINT'], [UPDATE]);
    for (const statement of ['VACUUM FREEZE other', 'CHECKPOINT']) await failover.next.ask(statement);
    await failover.cut();
    await failover.rejoin();
  });

  it("the maps are not compared if the server's records name their pages", async () => {
    const failover = await Failover.after(members, [UPDATE], [UPDATE]);
    const version = Number(await failover.next.ask('SHOW server_version_num'));
    const namesPages = version >= 180_006 || (version >= 170_011 && version < 180_000);
    await failover.next.ask('VACUUM FREEZE other');
    await failover.next.ask('CHECKPOINT');
    assert.equal(await failover.verdict(), namesPages ? 'removable' : 'map-bits');
  });

  it('a hint that the tail has committed a row does not survive the cut', async () => {
    let commit = (): Promise<unknown> => assert.fail();
    const begin = async ({ options: { local } }: Member): Promise<void> => {
      const client = clientOf({ host: local.socketDir, port: local.port });
      await client.connect();
      await client.query('BEGIN; INSERT INTO other VALUES (-7)');
      commit = () => client.query('COMMIT').finally(() => client.end());
    };
    const tail = [(): Promise<unknown> => commit(), 'TABLE other', EVICT];
    const failover = await Failover.after(members, [...FILLER, EVICT, begin], tail);
    await failover.cut();
    await failover.rejoin();
  });

  it('the successor may have received half of the first record', async () => {
    const receiveHalf = async (old: Member, next: Member): Promise<void> => {
      const fork = parsePosition(String(await next.ask('SELECT pg_last_wal_replay_lsn()'))) ?? assert.fail();
      const [path, offset] = [`pg_wal/${walFileName(2, fork, SEGMENT)}`, Number(fork % SEGMENT)];
      await next.end();
      edit(next, path, offset, 20_000, (bytes) => readFileSync(inData(old, path)).copy(bytes, 0, offset));
      await next.start();
    };
    const tail = [`SELECT pg_logical_emit_message(true, 'test', repeat('x', 40000))`, UPDATE];
    const failover = await Failover.after(members, [], tail, '', receiveHalf);
    await failover.cut();
    await failover.rejoin();
  });

  it('the cluster may move on to further timelines, before and after the cut', async () => {
    const failover = await Failover.after(members, [], [UPDATE]);
    const { next } = failover;
    const moveOn = async (): Promise<void> => {
      await next.ask('INSERT INTO t VALUES (3000)');
      await next.end();
      await next.start();
      await next.promote();
    };
    await moveOn();
    await failover.cut();
    await moveOn();
    await failover.rejoin();
  });

  it('unarchived segments go to the spool as they were', async () => {
    const failover = await Failover.after(
      members,
      [],
      SWITCH,
      `archive_mode = on\narchive_command = 'false'`,
    );
    const { old } = failover;
    const name = String(
      await failover.next.ask(`SELECT '00000002' || substr(pg_walfile_name(pg_current_wal_lsn()), 9)`),
    );
    const whole = readFileSync(inData(old, `pg_wal/${name}`));
    await failover.cut();
    const spool = (await WalSpool.of(old.options)) ?? assert.fail();
    assert.ok(readFileSync(spool.path(name)).equals(whole));
    assert.ok(!readFileSync(inData(old, `pg_wal/${name}`)).equals(whole));
    await failover.rejoin();
  });
});

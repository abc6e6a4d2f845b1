import assert from 'node:assert/strict';
import { readFileSync, statfsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, beforeEach, describe, it } from 'node:test';
import { RoundLogin } from '../../src/adapters/postgres/client/round-login.js';
import { limitFor, limitSlots } from '../../src/adapters/postgres/slots/slot-limit.js';
import { XminRelease } from '../../src/adapters/postgres/slots/slot-xmin.js';
import { keepSlots } from '../../src/adapters/postgres/slots/slots.js';
import { SLOTS_FOLLOW_DISK } from '../../src/domain/operations/sizing.js';
import { eventually } from '../support/eventually.js';
import type { Member } from './server-member.js';
import { hasStreamingStandby, Members, startAsStandbyOf } from './server-members.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();
const never = new AbortController().signal;
const members = ['pg01', 'pg02'];

describe('what replication slots may hold back', () => {
  let fixture: Members;
  let pg01: Member;
  let pg02: Member;
  before(async () => {
    fixture = await Members.prepare();
    ({ old: pg01, next: pg02 } = await fixture.startPair());
  });
  after(() => fixture.remove());

  describe('the limit for WAL', () => {
    const file = (member: Member): string => join(member.options.dataDirectory, 'postgresql.conf');
    const initial = new Map<Member, string>();
    const limit = async (member: Member): Promise<number> =>
      Number(await member.ask(`SELECT setting FROM pg_settings WHERE name = 'max_slot_wal_keep_size'`));
    const becomes = (megabytes: number): Promise<unknown> =>
      eventually(async () => (await limit(pg01)) === megabytes, { what: `the limit is ${megabytes} MB` });
    const update = (): Promise<void> => keepSlots(pg01.options, members, undefined, never);

    async function suitsDisk(member: Member, atMost = Infinity): Promise<void> {
      const { blocks, bsize } = statfsSync(member.folder);
      const highest = Math.min(atMost, Math.max(64, (blocks * bsize) / 4 / 2 ** 20));
      await eventually(async () => {
        const found = await limit(member);
        return found >= 64 && found <= highest;
      });
    }

    beforeEach(async () => {
      for (const member of [pg01, pg02]) {
        const text = initial.get(member) ?? readFileSync(file(member), 'utf8');
        initial.set(member, text);
        writeFileSync(file(member), text.replace(/^max_slot_wal_keep_size.*$/m, ''));
        await member.ask('ALTER SYSTEM RESET max_slot_wal_keep_size');
        await member.ask('SELECT pg_reload_conf()');
        await eventually(async () => (await limit(member)) === -1);
      }
    });

    it('is a quarter of the disk, or half of the room that other files leave', () => {
      const gigabyte = 2 ** 30;
      assert.equal(limitFor({ size: 40 * gigabyte, room: 30 * gigabyte }), 10_240);
      assert.equal(limitFor({ size: 40 * gigabyte, room: 4 * gigabyte }), 2_048);
      assert.equal(limitFor({ size: 40 * gigabyte, room: 0 }), 64);
    });

    it('is set on the primary and on a standby, if nobody has set it', async () => {
      await update();
      await keepSlots(pg02.options, members, pg01.upstream, never);
      await suitsDisk(pg01);
      await suitsDisk(pg02);
    });

    it('replaces the 16 GB of `pgcm create` on a small disk', async () => {
      writeFileSync(file(pg01), initial.get(pg01) ?? '');
      await pg01.ask('SELECT pg_reload_conf()');
      await becomes(16_384);
      await update();
      await suitsDisk(pg01, 16_384);
    });

    it('exceeds those 16 GB on a large disk only with the setting of `pgcm init`, and still shrinks', async () => {
      const withRoom = async (gigabytes: number): Promise<void> => {
        const login = new RoundLogin(pg01.options.local);
        const disk = { size: 4_096 * 2 ** 30, room: gigabytes * 2 ** 30 };
        await limitSlots(pg01.options, login, never, () => Promise.resolve(disk)).finally(() =>
          login.close(),
        );
      };
      writeFileSync(file(pg01), initial.get(pg01) ?? '');
      await pg01.ask('SELECT pg_reload_conf()');
      await withRoom(3_000);
      await becomes(16_384);
      pg01.configure(`${SLOTS_FOLLOW_DISK} = on`);
      await pg01.ask('SELECT pg_reload_conf()');
      await eventually(
        async () => (await pg01.ask(`SELECT current_setting('${SLOTS_FOLLOW_DISK}', true)`)) === 'on',
      );
      await withRoom(3_000);
      await becomes(1_024 * 1_024);
      await withRoom(200);
      await becomes(100 * 1_024);
      pg01.configure('max_slot_wal_keep_size = 20GB');
      await withRoom(3_000);
      await becomes(20 * 1_024);
    });

    it('is corrected if it was copied from a member with a larger disk', async () => {
      await pg01.ask(`ALTER SYSTEM SET max_slot_wal_keep_size = '+900000000MB'`);
      await update();
      await suitsDisk(pg01);
    });

    for (const [value, megabytes] of [
      ['16GB', 16_384],
      ['-1', -1],
    ] as const) {
      it(`gives way to the value ${value} in an included file`, async () => {
        await update();
        await suitsDisk(pg01);
        const included = join(pg01.folder, 'own.conf');
        writeFileSync(included, `MAX_SLOT_WAL_KEEP_SIZE = ${value}\n`);
        pg01.configure(`include '${included}'`);
        await update();
        await becomes(megabytes);
      });
    }

    it('gives way to ALTER SYSTEM', async () => {
      await update();
      await pg01.ask(`ALTER SYSTEM SET max_slot_wal_keep_size = '900000000MB'`);
      await update();
      await pg01.ask('SELECT pg_reload_conf()');
      await becomes(900_000_000);
    });
  });

  describe('with hot_standby_feedback', () => {
    const slot = (member: Member, column: string): Promise<unknown> =>
      member.ask(
        `SELECT ${column}::text FROM pg_replication_slots WHERE slot_name <> '${member.options.member}'`,
      );
    const hasXmin = (member: Member): Promise<unknown> =>
      eventually(async () => (await slot(member, 'xmin')) !== null, { what: 'the slot has an xmin' });

    before(async () => {
      for (const member of [pg01, pg02]) {
        member.configure('hot_standby_feedback = on');
        await member.ask('SELECT pg_reload_conf()');
      }
    });

    it('a primary releases the old rows of a member that stays down, and keeps its WAL', async () => {
      await hasXmin(pg01);
      const impatient = new XminRelease(pg01.options.local, 0);
      await keepSlots(pg01.options, members, undefined, never, impatient);
      assert.notEqual(await slot(pg01, 'xmin'), null, 'the standby is connected');
      await pg02.end();
      await eventually(async () => (await slot(pg01, 'active')) === 'false');
      const position = await slot(pg01, 'restart_lsn');
      await pg01.ask('UPDATE t SET n = n + 1');
      await pg01.ask('CHECKPOINT');
      await keepSlots(pg01.options, members, undefined, never);
      assert.notEqual(await slot(pg01, 'xmin'), null, 'the standby has only just left');
      await keepSlots(pg01.options, members, undefined, never, impatient);
      assert.deepEqual([await slot(pg01, 'xmin'), await slot(pg01, 'restart_lsn')], [null, position]);
      await pg02.start();
      await pg02.catchesUpWith(pg01);
    });

    it('an old primary does not hold back VACUUM on the new primary', async () => {
      await hasXmin(pg01);
      await pg01.end();
      await pg02.promote();
      await keepSlots(pg02.options, members, undefined, never);
      await startAsStandbyOf(pg02, pg01);
      await hasStreamingStandby(pg02);
      await hasXmin(pg01);
      await pg02.ask('DELETE FROM t');
      await keepSlots(pg01.options, members, pg02.upstream, never);
      await eventually(async () => {
        await pg02.ask('VACUUM t');
        return (await pg02.ask(`SELECT pg_relation_size('t')::int`)) === 0;
      });
    });
  });
});

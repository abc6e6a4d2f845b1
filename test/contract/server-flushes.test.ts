import assert from 'node:assert/strict';
import { appendFileSync, existsSync, readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { after, afterEach, before, beforeEach, describe, it } from 'node:test';
import { Pauses } from '../../src/adapters/postgres/archive/archive-pauses.js';
import { withConnection } from '../../src/adapters/postgres/client/connection.js';
import { PostgresReplication } from '../../src/adapters/postgres/replication/replication.js';
import { seenRecord, storeSeenRecord } from '../../src/adapters/postgres/replication/seen-record.js';
import { readSettings } from '../../src/adapters/postgres/settings/settings.js';
import { becomePrimary } from '../../src/member/act/promotion.js';
import { FakeEntitlements } from '../fakes/entitlements.js';
import { eventually } from '../support/eventually.js';
import { recordSyncs } from '../support/syncs.js';
import { Members, type ManagedMember } from './server-members.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

const never = new AbortController().signal;

describe('the flushes that pgcm adds to a promotion', () => {
  let members: Members;
  let one: ManagedMember;
  let data: string;
  before(async () => {
    members = await Members.prepare();
  });
  after(() => members.remove());
  beforeEach(async () => {
    one = await members.add('pg01');
    data = one.member.options.dataDirectory;
    const settings = "archive_mode = on\narchive_command = 'exit 0'\nlog_statement = all\n";
    appendFileSync(join(data, 'postgresql.auto.conf'), settings);
    await one.server.start(undefined, never);
  });
  afterEach(() => members.removeAll());

  const logged = (text: string): number =>
    readFileSync(one.member.options.logFile, 'utf8').split(text).length - 1;

  async function takeOver(): Promise<FakeEntitlements> {
    const store = new FakeEntitlements();
    const entitled = new Map([['pg01', 0n]]);
    store.put({
      system: '7',
      counter: 1,
      primary: 'pg02',
      timeline: 1,
      highest: 1,
      claim: undefined,
      entitled,
    });
    const replication = new PostgresReplication(one.member.options.local);
    const nothing = (): undefined => undefined;
    const options = {
      ...{ member: 'pg01', store, server: one.server, replication, strict: false },
      ...{
        seen: () => Promise.resolve([]),
        isProven: () => true,
        latest: nothing,
        onPromoted: nothing,
        onWritten: nothing,
      },
    };
    await becomePrimary(options, undefined, never);
    return store;
  }

  it('are two writes to etcd, three syncs and one commit, but no ALTER SYSTEM', async (t) => {
    const [synced, earlier] = [await recordSyncs(t), logged('ALTER SYSTEM')];
    const { written } = await takeOver();
    assert.deepEqual(synced, ['postgresql.auto.conf', 'standby.signal', basename(data)]);
    assert.deepEqual([written.length, logged('; COMMIT'), logged('ALTER SYSTEM') - earlier], [2, 1, 0]);
    assert.ok(existsSync(join(data, 'standby.signal')));
    assert.equal(await one.member.ask('SHOW archive_command'), '');
    await one.member.ask('CREATE TABLE acknowledged ()');
  });

  it('and one sync for each record that a member sees', async (t) => {
    const { stateDirectory } = one.member.options;
    for (const counter of [9, 10])
      await storeSeenRecord(stateDirectory, { system: '7', timeline: 1, counter });
    const [synced, seen] = [await recordSyncs(t), { system: '7', timeline: 2, counter: 11 }];
    await storeSeenRecord(stateDirectory, seen);
    assert.deepEqual([synced, await seenRecord(stateDirectory, 5_000)(never)], [['highest'], seen]);
  });

  it('the pause of the archive and the end of the barrier take their turn behind a session that may be in ALTER SYSTEM', async () => {
    void one.member.ask('SELECT pg_sleep(600) -- alter system').catch(() => undefined);
    await eventually(() => logged('pg_sleep') > 0);
    await takeOver();
    assert.equal(logged('ALTER SYSTEM SET archive_command'), 1);
    assert.equal(logged("ALTER SYSTEM SET synchronous_standby_names = E''"), 1);
  });

  it("the site's archive_command comes back after the pause", async () => {
    await takeOver();
    const pauses = await Pauses.read(data);
    pauses.resume('archive_command');
    await withConnection(one.member.options.local, 20_000, never, (connection) => pauses.alter(connection));
    const { archive_command: command, synchronous_standby_names: names } = await readSettings(data);
    assert.deepEqual([command, names], ['exit 0', '']);
  });

  it('PostgreSQL starts although a power loss has left zeros instead of the lines without a flush', async () => {
    await one.server.stop('immediate', never);
    appendFileSync(join(data, 'postgresql.auto.conf'), Buffer.alloc(200));
    await one.server.start(undefined, never);
    assert.match(String(await one.member.ask('SHOW synchronous_standby_names')), /^FIRST 1000/);
  });
});

import assert from 'node:assert/strict';
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { hasCode } from '../../src/domain/errors.js';
import { create, prepareRunning } from '../../src/adapters/postgres/data/create.js';
import { readPrimaryWal } from '../../src/adapters/postgres/wal/primary-wal.js';
import { eventually } from '../support/eventually.js';
import { Member } from './server-member.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();
const never = new AbortController().signal;

describe('creating a database cluster', () => {
  let member: Member;
  beforeEach(async () => {
    member = await Member.make('pg01');
  });
  afterEach(() => member.remove());

  it('the new database cluster starts as a standby, and has the roles that pgcm needs', async () => {
    const systemIdentifier = await create(member.options, never);
    const { dataDirectory } = member.options;
    assert.ok(existsSync(join(dataDirectory, 'standby.signal')));
    // synchronous_standby_names lists `pgcm_barrier`, a standby that does not exist. This is deliberate: after a
    // promotion, all commits must wait until pgcm changes the setting.
    assert.match(readFileSync(join(dataDirectory, 'postgresql.auto.conf'), 'utf8'), /pgcm_barrier/);
    await member.start();
    assert.equal(await member.ask('SELECT pg_is_in_recovery()'), true);
    await member.promote();

    assert.equal(await member.ask('SHOW data_checksums'), 'on');
    assert.equal(await member.ask('SELECT pgcm.timeline_history() IS NOT NULL', 'pgcm'), true);
    // readPrimaryWal logs in over TCP, with the password of the user `replicator`.
    const wal = await readPrimaryWal(member.options, member.upstream, never);
    assert.deepEqual([wal.systemIdentifier, wal.timeline], [systemIdentifier, 2]);
    assert.equal(wal.history.length, 1);
    const wrong = { ...member.options, standbyConninfo: 'passfile=/dev/null' };
    await assert.rejects(
      readPrimaryWal(wrong, member.upstream, never),
      (e) => hasCode(e, 'unavailable') && /no password supplied/.test(e.message),
    );
  });

  it('a running primary gets the roles although its synchronous standby is away', async () => {
    await create(member.options, never);
    await member.start();
    await member.promote();
    await member.ask(`ALTER SYSTEM SET synchronous_standby_names = 'away'`);
    await member.ask('SELECT pg_reload_conf()');
    await eventually(async () => (await member.ask('SHOW synchronous_standby_names')) === 'away');
    await prepareRunning({ ...member.options, standbyUser: 'another' }, never);
    assert.equal(await member.ask(`SELECT rolreplication FROM pg_roles WHERE rolname = 'another'`), true);
  });

  it('a non-empty data directory is refused and left untouched', async () => {
    const { dataDirectory } = member.options;
    mkdirSync(dataDirectory);
    writeFileSync(join(dataDirectory, 'precious'), '');
    await assert.rejects(create(member.options, never), (e) => hasCode(e, 'refused'));
    assert.deepEqual(readdirSync(dataDirectory), ['precious']);
  });

  it('creates missing parent directories; on a permission error, asks the administrator to create the data directory', async () => {
    const [above, forbidden] = [join(member.folder, '17'), join(member.folder, 'forbidden')];
    mkdirSync(forbidden, { mode: 0o500 });
    await create({ ...member.options, dataDirectory: join(above, 'main') }, never);
    assert.ok(existsSync(join(above, 'main', 'PG_VERSION')));
    await assert.rejects(
      create({ ...member.options, dataDirectory: join(forbidden, '17', 'main') }, never),
      (e) =>
        hasCode(e, 'refused') &&
        /forbidden\/17\/main does not exist.*create an empty directory/.test(e.message),
    );
  });

  it('if the creation is interrupted, no data directory remains, and the next attempt succeeds', async () => {
    const stop = new AbortController();
    const running = create(member.options, stop.signal);
    const next = `${member.options.dataDirectory}.pgcm-new`;
    while (!existsSync(join(next, 'PG_VERSION'))) await new Promise((resolve) => setTimeout(resolve, 5));
    stop.abort();
    await assert.rejects(running, (e) => hasCode(e, 'aborted'));
    assert.ok(!existsSync(next));
    assert.ok(!existsSync(member.options.dataDirectory));
    assert.match(await create(member.options, never), /^\d+$/);
  });
});

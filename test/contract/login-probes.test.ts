import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { Connection } from '../../src/adapters/postgres/client/connection.js';
import { LocalRoleReader } from '../../src/adapters/postgres/client/local-role.js';
import { PostgresLoginProbes } from '../../src/adapters/postgres/client/login-probes.js';
import { create } from '../../src/adapters/postgres/data/create.js';
import { sendSignal } from '../../src/adapters/postgres/process/processes.js';
import { eventually } from '../support/eventually.js';
import { Member } from './server-member.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();
const never = new AbortController().signal;
const [SHORT, LONG] = [300, 30_000];

describe('new connections to the local PostgreSQL', () => {
  let member: Member;
  let probes: PostgresLoginProbes;
  before(async () => {
    member = await Member.make('pg01');
    await create(member.options, never);
    await member.start();
    await member.promote();
    probes = new PostgresLoginProbes(member.options.local);
  });
  after(() => member.remove());

  const both = (limit: number): Promise<unknown> =>
    Promise.all([probes.login(limit, never), probes.isFrozen(limit, never)]);

  /** Takes `count` connection slots. A slot of an earlier test may need a moment to become free. */
  async function fill(isReplication: boolean, count: number, taken: Connection[]): Promise<void> {
    for (const wanted = taken.length + count; taken.length < wanted;) {
      await eventually(async () => {
        const connection = Connection.start({ ...member.options.local, isReplication });
        return connection.ready().then(
          () => taken.push(connection) > 0,
          () => false,
        );
      });
    }
  }

  it('a healthy server answers, and logs nothing', async () => {
    await member.ask(`DO $$ BEGIN RAISE LOG 'first mark'; END $$`);
    assert.deepEqual(await both(LONG), ['accepted', false]);
    await member.ask(`DO $$ BEGIN RAISE LOG 'second mark'; END $$`);
    await eventually(() => member.output.includes('second mark'));
    const since = member.output.slice(member.output.indexOf('first mark'));
    assert.deepEqual(since.match(/(LOG|FATAL|ERROR): .*/g), ['LOG:  second mark']);
  });

  it('a frozen postmaster hangs, also when the queue of its socket is full', async () => {
    const { dataDirectory, local } = member.options;
    const postmaster = Number.parseInt(readFileSync(join(dataDirectory, 'postmaster.pid'), 'utf8'), 10);
    sendSignal(postmaster, 'SIGSTOP');
    try {
      assert.deepEqual(await both(SHORT), ['hangs', true]);
      const isQueued = (): Promise<boolean> =>
        new Promise((resolve) => {
          const socket = connect(`${local.socketDir}/.s.PGSQL.${local.port}`, () => {
            socket.destroy();
            resolve(true);
          }).on('error', () => resolve(false));
        });
      while (await isQueued());
      assert.deepEqual(await both(SHORT), ['hangs', true]);
    } finally {
      sendSignal(postmaster, 'SIGCONT');
    }
    await eventually(async () => (await probes.login(LONG, never)) === 'accepted');
  });

  it('a login that waits for a lock hangs, but the postmaster is not frozen', async () => {
    const connection = Connection.start(member.options.local);
    await connection.ready();
    try {
      await connection.query('BEGIN; LOCK pg_db_role_setting');
      assert.equal(await probes.login(SHORT, never), 'hangs');
      assert.equal(await probes.isFrozen(LONG, never), false);
    } finally {
      connection.destroy();
    }
  });

  it('a server without a free connection slot does not hang, and still tells its role', async () => {
    const taken: Connection[] = [];
    const reader = new LocalRoleReader(member.options.local, () => undefined);
    try {
      const senders = Number(await member.ask('SHOW max_wal_senders'));
      await fill(false, Number(await member.ask('SHOW max_connections')), taken);
      assert.deepEqual(await both(LONG), ['refused', false]);
      const role = await reader.read(never);
      assert.equal(role.kind === 'answered' && role.timeline, 2);
      assert.deepEqual(await reader.standbys(never), { names: '', streaming: [] });
      await reader.flush(LONG, never);
      reader.close();
      await fill(true, senders, taken);
      assert.deepEqual(await reader.read(never), { kind: 'full' });
    } finally {
      reader.close();
      for (const connection of taken) connection.destroy();
    }
  });

  it('a stopped server does not hang', async () => {
    await member.end();
    assert.deepEqual(await both(LONG), ['down', false]);
  });
});

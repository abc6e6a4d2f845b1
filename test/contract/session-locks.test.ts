import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { lockBlockers } from '../../src/adapters/postgres/checkup/lock-blockers.js';
import { withConnection } from '../../src/adapters/postgres/client/connection.js';
import { eventually } from '../support/eventually.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';

describe('the head of a queue for a lock', () => {
  let postgres: PostgresServer;
  before(async () => {
    postgres = await startPostgres({ settings: { max_prepared_transactions: '5', max_connections: '100' } });
    await session(
      'CREATE ROLE watcher LOGIN IN ROLE pg_monitor; CREATE TABLE a (); CREATE TABLE b (); CREATE TABLE c AS SELECT 1 n',
    );
  });
  after(() => postgres.stop());

  /** Runs `done`, and then begins `blocked`. @returns the pid */
  async function session(done: string, blocked = ''): Promise<number> {
    const client = await postgres.connect();
    client.on('error', () => undefined);
    const { rows } = await client.query<{ pid: number }>('SELECT pg_backend_pid() AS pid');
    await client.query(done);
    client.query(blocked).catch(() => undefined);
    return rows[0]?.pid ?? assert.fail();
  }

  async function headsOf(waiter: number): Promise<readonly string[]> {
    const login = {
      socketDir: postgres.folder,
      port: postgres.port,
      user: 'watcher',
      database: 'postgres',
      password: undefined,
      timeout: 10_000,
    };
    let heads: readonly string[] = [];
    await eventually(async () => {
      const all = await withConnection(login, 10_000, new AbortController().signal, lockBlockers);
      heads = all
        .filter(({ waiters }) => waiters.includes(waiter))
        .map(({ kind, pid, gid }) => `${kind} ${gid || pid}`);
      return heads.length > 0;
    });
    return heads;
  }

  it('is the forgotten transaction, and not the migration behind it', async () => {
    const expected = [
      `transaction ${await session('BEGIN; TABLE a')}`,
      `transaction ${await session('BEGIN; TABLE a')}`,
    ];
    assert.deepEqual(await headsOf(await session('', 'ALTER TABLE a ADD n int')), expected);
    assert.deepEqual(await headsOf(await session('', 'TABLE a')), expected);
  });

  it('is the prepared transaction whose lock conflicts', async () => {
    await session(`BEGIN; TABLE b; PREPARE TRANSACTION 'reader'`);
    await session(`BEGIN; INSERT INTO b DEFAULT VALUES; PREPARE TRANSACTION 'writer'`);
    await session(`BEGIN; SAVEPOINT s; UPDATE c SET n = 2; PREPARE TRANSACTION 'row'`);
    assert.deepEqual(await headsOf(await session('BEGIN', 'LOCK b IN SHARE MODE')), ['prepared writer']);
    assert.deepEqual(await headsOf(await session('', 'DELETE FROM b')), ['prepared writer']);
    assert.deepEqual(await headsOf(await session('', 'DELETE FROM c')), ['prepared row']);
  });

  it('can be an idle session', async () => {
    const holder = await session('SELECT pg_advisory_lock(1)');
    assert.deepEqual(await headsOf(await session('', 'SELECT pg_advisory_lock(1)')), [`session ${holder}`]);
  });
});

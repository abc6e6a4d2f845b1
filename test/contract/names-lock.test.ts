import assert from 'node:assert/strict';
import { after, afterEach, before, describe, it } from 'node:test';
import { Client } from 'pg';
import { LockedSession } from '../../src/adapters/postgres/replication/locked-session.js';
import { NAMES_LOCK } from '../../src/adapters/postgres/replication/names-lock.js';
import { eventually } from '../support/eventually.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';

const never = new AbortController().signal;
const CROWD = 40;
const HOLDERS = `SELECT string_agg(usename, ',') FROM pg_locks JOIN pg_stat_activity USING (pid)
                 WHERE locktype = 'advisory' AND granted`;

describe('the advisory lock for synchronous_standby_names', () => {
  let primary: PostgresServer;
  let standby: PostgresServer;
  const cleanups: (() => unknown)[] = [];
  before(async () => {
    primary = await startPostgres({ settings: { max_prepared_transactions: '2' } });
    await ask(primary, 'CREATE ROLE app LOGIN');
    standby = await startPostgres({ standbyOf: primary });
  });
  afterEach(async () => {
    for (const cleanup of cleanups.splice(0)) await cleanup();
    for (const server of [primary, standby]) await eventually(async () => (await locks(server)) === 0);
  });
  after(() => Promise.all([primary.stop(), standby.stop()]));

  async function ask(server: PostgresServer, sql: string): Promise<unknown> {
    const client = await server.connect();
    const { rows } = await client.query<Record<string, unknown>>(sql).finally(() => client.end());
    return Object.values(rows[0] ?? {})[0];
  }
  const locks = (server: PostgresServer): Promise<unknown> =>
    ask(server, `SELECT count(*)::int FROM pg_locks WHERE locktype = 'advisory'`);

  /** Runs `sql` as an ordinary role. Ends without an error if the session is terminated. */
  async function asApp({ folder: host, port }: PostgresServer, sql: string): Promise<void> {
    const client = new Client({ host, port, user: 'app', database: 'postgres', ssl: false });
    client.on('error', () => undefined);
    await client
      .connect()
      .then(() => client.query(sql))
      .catch(() => undefined);
    await client.end();
  }

  /** Starts sessions that run `sql`, and that connect again whenever they are terminated. */
  function crowd(server: PostgresServer, sql: string): void {
    const over = new AbortController();
    let running = CROWD;
    for (let i = 0; i < CROWD; i += 1) {
      void (async () => {
        while (!over.signal.aborted) await asApp(server, sql);
        running -= 1;
      })();
    }
    cleanups.push(() => {
      over.abort();
      return eventually(async () => {
        await ask(server, `SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'app'`);
        return running === 0;
      });
    });
  }

  async function locked(server: PostgresServer): Promise<void> {
    const { folder: socketDir, port } = server;
    const login = { socketDir, port, user: 'postgres', database: 'postgres', password: undefined };
    const session = await LockedSession.connect({ ...login, timeout: 10_000 }, never);
    cleanups.push(() => session.close());
    await session.lock(never);
    // This is how earlier releases take the lock.
    assert.equal(await ask(server, `SELECT pg_try_advisory_lock(${NAMES_LOCK})`), false);
    assert.equal(await ask(server, HOLDERS), 'postgres');
  }

  for (const role of ['primary', 'standby'] as const) {
    for (const take of ['pg_advisory_lock', 'pg_advisory_lock_shared']) {
      it(`pgcm gets it on a ${role} where many sessions call ${take} and keep reconnecting`, async () => {
        const on = { primary, standby }[role];
        crowd(on, `SELECT ${take}(${NAMES_LOCK}), pg_sleep(600)`);
        await eventually(async () => (await locks(on)) === CROWD);
        await locked(on);
      });
    }
  }

  it('pgcm gets it from a prepared transaction, and leaves other prepared transactions alone', async () => {
    await asApp(primary, `BEGIN; SELECT pg_advisory_xact_lock(${NAMES_LOCK}); PREPARE TRANSACTION 'it''s'`);
    await asApp(primary, `BEGIN; PREPARE TRANSACTION 'other'`);
    assert.equal(await locks(primary), 1);
    await locked(primary);
    assert.equal(await ask(primary, `SELECT string_agg(gid, ',') FROM pg_prepared_xacts`), 'other');
  });

  it('another session of pgcm may finish its work first', async () => {
    const other = await primary.connect();
    cleanups.push(() => other.end());
    await other.query(`SELECT pg_advisory_lock(${NAMES_LOCK})`);
    const work = other.query(`SELECT pg_sleep(0.3); SELECT pg_advisory_unlock(${NAMES_LOCK})`);
    await Promise.all([locked(primary), work]);
  });
});

import assert from 'node:assert/strict';
import { appendFileSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it, type TestContext } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { Client } from 'pg';
import { settingsOf } from '../../src/adapters/pgbouncer/endpoints/derive.js';
import { PoolKeeper } from '../../src/proxy/pools/pool-keeper.js';
import { packageFile } from '../../src/util/files/package-root.js';
import { eventually } from '../support/eventually.js';
import type { PgBouncerVersion } from './binaries.js';
import { startPgBouncer, type PgBouncerServer } from './pgbouncer-server.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';
import { poolRound } from '../../src/proxy/pools/pool-round.js';

const TENANTS = Array.from({ length: 60 }, (_, at) => `t${at}`);
const template = settingsOf(readFileSync(packageFile('templates', 'pgbouncer.ini.template'), 'utf8'));
const SETTINGS = ['default_pool_size', 'max_db_connections', 'max_user_connections', 'server_lifetime'];

describe("the limit for all pools, with the values of pgcm's template", () => {
  let postgres: PostgresServer;
  let admin: Client;
  before(async () => {
    postgres = await startPostgres({ settings: { max_connections: '100' } });
    admin = await postgres.connect();
    await admin.query(TENANTS.map((name) => `CREATE ROLE ${name} LOGIN`).join(';'));
  });
  after(async () => {
    await admin.end();
    await postgres.stop();
  });

  const backends = async (): Promise<number> =>
    (await admin.query("SELECT FROM pg_stat_activity WHERE usename <> 'postgres'")).rows.length;

  async function start(
    t: TestContext,
    version: PgBouncerVersion,
    areLoginsSlow = () => false,
  ): Promise<PgBouncerServer> {
    await eventually(async () => (await backends()) === 0);
    const server = await startPgBouncer({
      version,
      databases: `* = host=127.0.0.1 port=${postgres.port} dbname=postgres`,
      settings: [...SETTINGS.map((name) => `${name} = ${template[name]}`), 'max_client_conn = 500'].join(
        '\n',
      ),
    });
    appendFileSync(join(server.folder, 'users'), TENANTS.map((name) => `"${name}" ""\n`).join(''));
    await server.console('RELOAD');
    const { bouncer } = server;
    const stop = new AbortController();
    const keeper = new PoolKeeper({
      bouncer,
      reader: bouncer.poolReader,
      isPaused: () => false,
      areLoginsSlow,
    });
    const running = poolRound([keeper], 200).run(stop.signal);
    t.after(async () => {
      stop.abort();
      await running;
      await server.kill();
      await server.stop();
    });
    return server;
  }

  async function as(
    { port }: PgBouncerServer,
    [user, database]: readonly [string, string],
    work: (client: Client) => Promise<unknown>,
  ): Promise<void> {
    const client = new Client({ host: '127.0.0.1', port, user, database, ssl: false });
    await client.connect();
    await work(client).finally(() => client.end());
  }

  for (const version of ['old', 'new'] as const) {
    it(`a client outlasts a lock that blocks logins, also if its pool has tried to grow (${version} PgBouncer)`, async (t) => {
      let isLocked = false;
      const server = await start(t, version, () => isLocked);
      const lifetime = async () => Number(await server.bouncer.setting('server_lifetime', t.signal));
      await server.console('SET server_connect_timeout = 1');
      await as(server, ['t0', 'app'], async (client) => {
        await admin.query('BEGIN; LOCK pg_database');
        isLocked = true;
        await eventually(async () => (await lifetime()) > 60);
        const hold = (one: Client) => one.query('SELECT pg_sleep(0.3)');
        await Promise.all([hold(client), as(server, ['t0', 'app'], hold)]);
        await setTimeout(2_000);
        await admin.query('COMMIT');
        isLocked = false;
        await eventually(async () => (await lifetime()) === 60);
        // From now on, each connection has reached its age when it is released.
        await server.console('SET server_lifetime = 0');
        for (let count = 0; count < 4; count += 1) assert.equal((await client.query('SELECT')).rowCount, 1);
      });
    });

    it(`holds for many roles, and for many databases, all at once (${version} PgBouncer)`, async (t) => {
      const server = await start(t, version);
      await admin.query('SELECT pg_advisory_lock(1)');
      const waiting = (login: readonly [string, string]): Promise<void> =>
        as(server, login, (client) => client.query('SELECT pg_advisory_xact_lock_shared(1)'));
      const clients = TENANTS.flatMap((name) => [waiting([name, 'app']), waiting(['t0', name])]);
      await eventually(async () => (await backends()) >= 79);
      const most = await backends();
      await admin.query('SELECT pg_advisory_unlock(1)');
      await Promise.all(clients);
      assert.ok(most <= 80, `${most} connections for one database and one role`);
    });

    it(`takes back the idle connections of tenants with a role and a database each (${version} PgBouncer)`, async (t) => {
      const server = await start(t, version);
      for (const name of TENANTS) await as(server, [name, name], (client) => client.query('SELECT 1'));
      await eventually(async () => (await backends()) <= 40);
      const timeout = (): Promise<string> => server.bouncer.setting('server_idle_timeout', t.signal);
      await eventually(async () => Number(await timeout()) === 600);
    });

    it(`gives a third role a connection while two others are overloaded (${version} PgBouncer)`, async (t) => {
      const server = await start(t, version);
      let isLoaded = true;
      const work = async (client: Client): Promise<void> => {
        while (isLoaded) await client.query('SELECT pg_sleep(0.2)');
      };
      const load = Array.from({ length: 80 }, (_, at) => as(server, [`t${at % 2}`, 'app'], work));
      try {
        await eventually(async () => (await backends()) === 40);
        let isServed = false;
        load.push(
          as(server, ['t2', 'app'], async (client) => (isServed = !!(await client.query('SELECT 1')))),
        );
        await eventually(() => isServed, { limit: 15_000, what: 'a connection for the third role' });
      } finally {
        isLoaded = false;
        await Promise.all(load);
      }
    });
  }
});

import assert from 'node:assert/strict';
import { it, type TestContext } from 'node:test';
import { ClientWaits } from '../../src/adapters/pgbouncer/pausing/client-waits.js';
import { PacketGate } from '../../src/util/net/packet-gate.js';
import { eventually } from '../support/eventually.js';
import { noteLoginRules } from './login-rules.js';
import { startPgBouncer } from './pgbouncer-server.js';
import { startPostgres } from './postgres-server.js';

const never = new AbortController().signal;

for (const version of ['new', 'old'] as const) {
  /** A client is still connected, but PostgreSQL would not admit it again. */
  async function closeLogin(t: TestContext, sql: string) {
    const postgres = await startPostgres();
    t.after(() => postgres.stop());
    const admin = await postgres.connect();
    await admin.query('CREATE ROLE lease LOGIN; CREATE ROLE limited LOGIN CONNECTION LIMIT 1');
    await admin.query('CREATE DATABASE tenant');
    const to = `host=127.0.0.1 port=${postgres.port}`;
    const server = await startPgBouncer({
      version,
      databases: `leased = ${to} dbname=tenant user=lease\napp = ${to} dbname=postgres user=limited`,
      settings: 'server_login_retry = 0.1',
    });
    t.after(() => server.kill().then(() => server.stop()));
    const client = await server.connect('leased');
    await admin.query(sql);
    await admin.end();
    await noteLoginRules(server.bouncer, postgres);
    return { postgres, server, bouncer: server.bouncer, client };
  }

  for (const sql of [
    'DROP ROLE lease',
    'ALTER ROLE lease NOLOGIN',
    "ALTER ROLE lease VALID UNTIL 'yesterday'",
    'REVOKE CONNECT ON DATABASE tenant FROM PUBLIC',
    'DROP DATABASE tenant WITH (FORCE)',
  ]) {
    it(`a pause waits for no login after ${sql}, with the ${version} PgBouncer`, async (t) => {
      const { bouncer, client } = await closeLogin(t, sql);
      const closing = t.mock.method(PacketGate.prototype, 'close');
      for (const isWaiting of [false, true]) {
        await bouncer.untilNoLogins('all', never);
        await bouncer.pause('all', never);
        if (isWaiting) {
          client.query('SELECT 1').catch(() => undefined);
          await eventually(async () => (await bouncer.pools(never))[0]?.clientsWaiting === 1);
          assert.equal(
            new ClientWaits(() => 'all').record(bouncer, await bouncer.pools(never)).clientsWaiting,
            0,
          );
        }
        await bouncer.resume(never);
        assert.equal(closing.mock.callCount(), 0);
      }
    });
  }

  it(`a dropped role does not keep an idle pool from logging in after a pause, with the ${version} PgBouncer`, async (t) => {
    const { postgres, server, bouncer } = await closeLogin(t, 'DROP ROLE lease');
    for (const command of ['PAUSE leased', 'RESUME leased']) await server.console(command);
    await server.connect('app');
    await noteLoginRules(bouncer, postgres);
    await bouncer.untilNoLogins('all', never);
    await bouncer.pause('all', never);
    await bouncer.resume(never);
    await eventually(async () =>
      (await bouncer.pools(never)).some(({ user, servers }) => user === 'limited' && servers === 1),
    );
    await eventually(async () => (await bouncer.setting('min_pool_size', never)) === '0');
  });

  it(`the pool of a dropped role is left out once it is unused, until a client uses it again, with the ${version} PgBouncer`, async (t) => {
    const { postgres, server, bouncer, client } = await closeLogin(t, 'DROP ROLE lease');
    await client.end();
    for (const command of ['PAUSE leased', 'RESUME leased']) await server.console(command);
    await server.connect('app');
    const users = async (which?: 'all') => (await bouncer.pools(never, which)).map(({ user }) => user).sort();
    assert.deepEqual(await users(), ['limited']);
    await bouncer.databases(never);
    // The second round no longer asks about the dropped role.
    for (let round = 0; round < 2; round += 1) await noteLoginRules(bouncer, postgres);
    assert.deepEqual(await users('all'), ['limited']);
    assert.equal((await bouncer.poolReader.read(never)).pools.length, 1);

    const admin = await postgres.connect();
    await admin.query('CREATE ROLE lease LOGIN').finally(() => admin.end());
    const returned = await server.connect('leased');
    await noteLoginRules(bouncer, postgres);
    await returned.end();
    for (const command of ['PAUSE leased', 'RESUME leased']) await server.console(command);
    assert.deepEqual([await users(), await users('all')], [['limited'], ['lease', 'limited']]);
  });
}

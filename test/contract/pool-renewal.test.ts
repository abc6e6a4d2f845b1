import assert from 'node:assert/strict';
import { after, afterEach, before, beforeEach, describe, it } from 'node:test';
import type { Client, ClientConfig } from 'pg';
import { markAsChanged } from '../../src/adapters/postgres/databases/changes.js';
import { PostgresRouteProbe } from '../../src/adapters/postgres/client/route-probe.js';
import type { ConfigOf } from '../../src/config/options.js';
import { loginSource } from '../../src/daemons/proxy/clients.js';
import { parseAddress } from '../../src/domain/address.js';
import { events } from '../../src/domain/events.js';
import { topologyOf } from '../fakes/topologies.js';
import { eventually } from '../support/eventually.js';
import { EndpointHost } from './endpoint-host.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';

const ENDPOINTS = ['pooled', 'session', 'read-only'] as const;
const PRIMARY = parseAddress('127.0.0.1');
const { signal } = new AbortController();

let server: PostgresServer;
let admin: Client;
before(async () => {
  server = await startPostgres({ addresses: ['127.0.0.1', '127.0.0.2'] });
  admin = await server.connect();
  await admin.query(
    'CREATE ROLE prober LOGIN; CREATE ROLE staff; CREATE ROLE team; CREATE ROLE visitor LOGIN IN ROLE team',
  );
});
after(async () => {
  await admin.end();
  await server.stop();
});

const valueOf = async (client: Client, expression: string): Promise<unknown> =>
  (await client.query<{ value: unknown }>(`SELECT ${expression} AS value`)).rows[0]?.value;

for (const version of ['new', 'old'] as const) {
  describe(`the renewal of the pools, with the ${version} PgBouncer`, () => {
    let host: EndpointHost;
    let probe: PostgresRouteProbe;
    const visitor = { user: 'visitor', database: 'shop' };

    beforeEach(async () => {
      await admin.query('CREATE DATABASE shop');
      const readers = { fallback: 'primary', topology: topologyOf('pg01', { members: [] }) } as const;
      host = await EndpointHost.start(version, `* = host={{.Host}} port=${server.port}`, PRIMARY, readers);
      const login = { port: server.port, user: 'prober', database: 'postgres', password: '', tls: undefined };
      probe = new PostgresRouteProbe({ ...login, keeps: true });
      await probe.find(PRIMARY, signal);
      const config = {
        ...{ 'probe-port': server.port, 'probe-user': 'prober', 'probe-database': 'postgres' },
        ...{ 'probe-password': '', 'pgbouncer-timeout': 10_000 },
      } as unknown as ConfigOf<'proxy'>;
      await host.stopProxy();
      host.logins = loginSource(config, undefined, probe);
    });
    afterEach(async () => {
      probe.close();
      await host.stop();
      await admin.query('DROP DATABASE IF EXISTS shop (FORCE)');
    });

    /** What a new client of each endpoint gets. */
    const answers = (expression: string, config: ClientConfig = visitor): Promise<readonly string[]> =>
      Promise.all(
        ENDPOINTS.map(async (name) => {
          const client = await host.connect(name, config).catch(() => undefined);
          if (client === undefined) return 'refused';
          return valueOf(client, expression)
            .then(String, String)
            .finally(() => client.end());
        }),
      );
    const untilAll = (expression: string, wanted: string): Promise<void> =>
      eventually(async () => (await answers(expression)).every((answer) => answer === wanted));

    /** Waits for the renewals with which a proxy begins. */
    async function startProxy(): Promise<void> {
      await answers('1');
      await host.startProxy();
      await eventually(() => host.log.lines.filter(({ event }) => event === events.poolsRenewed).length >= 4);
    }

    it('gives new clients the settings of the cluster, a database and a role, and closes no session', async (t) => {
      await startProxy();
      // A move leaves server_fast_close on.
      host.routes.put('127.0.0.2');
      const control = await host.connect('session', { user: 'pgbouncer', database: 'pgbouncer' });
      await eventually(async () => {
        const shown = JSON.stringify([
          await control.query('SHOW DATABASES'),
          await control.query('SHOW CONFIG'),
        ]);
        return shown.includes('"host":"127.0.0.2"') && shown.includes('"server_fast_close","value":"1"');
      });
      const [session, pooled] = [
        await host.connect('session', visitor),
        await host.connect('pooled', visitor),
      ];
      await session.query('CREATE TEMP TABLE mine AS SELECT 1 AS id');
      await pooled.query('BEGIN; SET LOCAL work_mem = 999');
      t.after(async () => {
        for (const sql of [
          'ALTER ROLE visitor RESET ALL',
          'ALTER SYSTEM RESET ALL',
          'SELECT pg_reload_conf()',
        ])
          await admin.query(sql);
      });
      await admin.query(`ALTER SYSTEM SET DateStyle = 'ISO, DMY'`);
      await admin.query('SELECT pg_reload_conf()');
      await untilAll(`'02/03/2027'::date::text`, '2027-03-02');
      for (const [subject, zone] of [
        ['DATABASE shop', 'America/Chicago'],
        ['ROLE visitor', 'Asia/Tokyo'],
        ['ROLE visitor IN DATABASE shop', 'Europe/Oslo'],
      ] as const) {
        await admin.query(`ALTER ${subject} SET TimeZone = '${zone}'`);
        await untilAll(`current_setting('TimeZone')`, zone);
      }
      assert.equal(await valueOf(session, '(TABLE mine)'), 1);
      assert.equal(await valueOf(pooled, `current_setting('work_mem')`), '999kB');
    });

    it("renews a host's first pool, whose only client has left between two rounds", async (t) => {
      t.after(() => admin.query('ALTER ROLE visitor RESET ALL'));
      const glances = t.mock.method(host.logins ?? assert.fail(), 'marks');
      await host.startProxy();
      await eventually(() => glances.mock.callCount() > 0);
      const zone = async (): Promise<unknown> => {
        const client = await host.connect('session', visitor);
        return valueOf(client, `current_setting('TimeZone')`).finally(() => client.end());
      };
      await zone();
      await admin.query(`ALTER ROLE visitor SET TimeZone = 'Asia/Tokyo'`);
      // The list of all pools is read only every 10 s.
      await eventually(() => host.log.of(events.poolsRenewed).length > 0, { limit: 4_000 });
      assert.equal(await zone(), 'Asia/Tokyo');
    });

    it('follows privileges, and a database that is dropped and created', async (t) => {
      await admin.query(
        'GRANT staff TO team; GRANT CONNECT ON DATABASE shop TO staff; REVOKE ALL ON DATABASE shop FROM PUBLIC',
      );
      t.after(() => admin.query('REVOKE staff FROM team'));
      await startProxy();
      for (const [statement, wanted] of [
        ['REVOKE staff FROM team', 'refused'],
        ['GRANT CONNECT ON DATABASE shop TO visitor', '1'],
        ['DROP DATABASE shop (FORCE)', 'refused'],
        ['CREATE DATABASE shop', '1'],
      ] as const) {
        await admin.query(statement);
        // The old PgBouncer lets a client wait whose login PostgreSQL refuses.
        if (version === 'new' || wanted === '1') await untilAll('1', wanted);
      }
    });

    it('knows the unused pool of a role whose login was once found closed', async (t) => {
      await host.startProxy();
      await answers('1');
      const { renewer, waker } = host.pooled.bouncer;
      t.mock.method(waker, 'isClosed', () => true);
      const users = async (which?: 'dead-too'): Promise<readonly string[]> =>
        (await renewer.known(signal, which)).map(({ user }) => user);
      await host.stopProxy();
      await admin.query(`SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'visitor'`);
      await eventually(async () => (await users()).length === 0);
      assert.deepEqual(await users('dead-too'), ['visitor']);
    });

    it('fails no statement of busy, idle and passing clients in many renewals', async () => {
      // A host has one renewer. A second one would let the pools grow in the middle of a renewal.
      host.logins = undefined;
      await host.startProxy();
      const errors: unknown[] = [];
      const over = new AbortController();
      const isOver = (): boolean => over.signal.aborted;
      const work = async (user: string, statements: number): Promise<void> => {
        while (!isOver()) {
          const client = await host.connect('pooled', { user, database: 'shop' });
          for (let count = 0; count < statements && !isOver(); count += 1)
            await client.query('SELECT pg_sleep(0.002)');
          await client.end();
        }
      };
      const workers = [1, 3, 1e6, 1e6, 1e6, 1e6].map((statements, at) =>
        work(at % 2 === 0 ? 'visitor' : 'postgres', statements).catch((error: unknown) => errors.push(error)),
      );
      for (let done = 0; done < 100 && errors.length === 0;)
        done += (await host.pooled.bouncer.renewer.renew(['shop'], signal)).length;
      over.abort();
      await Promise.all(workers);
      assert.deepEqual(errors, []);
      assert.equal(await host.pooled.bouncer.setting('default_pool_size', signal), '20');
    });

    if (version === 'old') return;

    it('drops the prepared statements that a new column has outdated, by itself and on request', async () => {
      await startProxy();
      const [migrator, client] = [
        await server.connect('shop'),
        await host.connect('pooled', { database: 'shop' }),
      ];
      await migrator.query('CREATE TABLE prices (id int)');
      let count = 0;
      const columns = (): Promise<number> =>
        client.query({ name: `s${(count += 1)}`, text: 'TABLE prices' }).then(
          ({ fields }) => fields.length,
          () => 0,
        );
      assert.equal(await columns(), 1);
      await migrator.query('ALTER TABLE prices ADD note text').finally(() => migrator.end());
      assert.equal(await columns(), 0);
      await eventually(async () => (await columns()) === 2);
      const pid = await valueOf(client, 'pg_backend_pid()');
      await markAsChanged({ query: (sql) => admin.query(sql).then(() => []) }, 'shop');
      await eventually(async () => (await valueOf(client, 'pg_backend_pid()')) !== pid);
    });
  });
}

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { after, afterEach, before, beforeEach, describe, it } from 'node:test';
import { Client } from 'pg';
import { parseAddress } from '../../src/domain/address.js';
import type { ClientRole } from '../../src/domain/routing/client-names.js';
import { ClientList } from '../../src/proxy/pools/client-list.js';
import { FakeLog } from '../fakes/log.js';
import { eventually } from '../support/eventually.js';
import { makeCertificates, type Certificates } from './certificates.js';
import { giveToServer, startPgBouncer, type PgBouncerServer } from './pgbouncer-server.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';

const soon = (): AbortSignal => AbortSignal.timeout(20_000);

for (const version of ['old', 'new'] as const)
  describe(`a password changes while clients work through the ${version} PgBouncer`, () => {
    let certificates: Certificates;
    let postgres: PostgresServer;
    let admin: Client;
    let server: PgBouncerServer;
    let log: FakeLog;
    let stop: AbortController;
    let running: Promise<void>;
    let reloads = 0;
    const clients: Client[] = [];

    async function connect(password: string, user = 'app'): Promise<Client> {
      const place = { host: '127.0.0.1', port: server.port, database: 'app' };
      // The timeout is far below query_wait_timeout, so a client that hangs fails the test.
      const client = new Client({ ...place, user, password, query_timeout: 30_000 });
      client.on('error', () => undefined);
      await client.connect();
      clients.push(client);
      return client;
    }

    async function change(statement: string): Promise<void> {
      const before = reloads;
      await admin.query(statement);
      await eventually(() => reloads > before);
    }

    before(async () => {
      certificates = await makeCertificates();
      execFileSync('chmod', ['-R', 'a+rX', dirname(certificates.ca)]);
      giveToServer(certificates.serverKey, 0o600);
      const settings = {
        ssl: 'on',
        ssl_cert_file: certificates.serverCert,
        ssl_key_file: certificates.serverKey,
      };
      postgres = await startPostgres({ settings });
      writeFileSync(
        join(postgres.data, 'pg_hba.conf'),
        'local all all trust\nhost all all all scram-sha-256\n',
      );
      admin = await postgres.connect();
      await admin.query('SELECT pg_reload_conf()');
      await admin.query(`CREATE ROLE app LOGIN; CREATE ROLE other LOGIN PASSWORD 'other'`);
    });
    after(async () => {
      await admin.end();
      await postgres.stop();
      await certificates.remove();
    });

    beforeEach(async () => {
      server = await startPgBouncer({
        databases: `app = host=127.0.0.1 port=${postgres.port} dbname=postgres`,
        settings: 'auth_type = scram-sha-256\nserver_tls_sslmode = require\nserver_login_retry = 0.1',
        password: 'secret',
        version,
      });
      log = new FakeLog();
      stop = new AbortController();
      const roles =
        'SELECT rolname AS name, rolpassword AS secret FROM pg_authid WHERE rolpassword IS NOT NULL';
      const list = new ClientList({
        ...{ file: join(server.folder, 'users'), bouncers: [server.bouncer], log, interval: 100 },
        admin: { name: 'pgbouncer', secret: 'secret' },
        primary: () => parseAddress('127.0.0.1'),
        ask: async () => (await admin.query<ClientRole>(`${roles} ORDER BY 1`)).rows,
        afterReload: () => Promise.resolve(void (reloads += 1)),
        isPaused: () => false,
      });
      await admin.query(`ALTER ROLE app PASSWORD 'old'`);
      reloads = 0;
      running = list.run(stop.signal);
      await eventually(() => reloads > 0);
    });
    afterEach(async () => {
      stop.abort();
      await running;
      await Promise.all(clients.splice(0).map((client) => client.end()));
      await server.stop();
    });

    it('accepts only the new password, and one login with it serves the older clients on a new server connection too', async () => {
      const older = await connect('old');
      await older.query('SELECT 1');
      await change(`ALTER ROLE app PASSWORD 'new'`);
      await assert.rejects(connect('old'), /authentication failed/);
      await connect('new');
      // A switchover replaces all server connections in the same way.
      await server.console('RECONNECT');
      await older.query('SELECT 1');
    });

    it('keeps a connected client working if the password is changed back, or else tells it to reconnect', async () => {
      const client = await connect('old');
      await client.query('SELECT 1');
      await change(`ALTER ROLE app PASSWORD 'new'`);
      await change(`ALTER ROLE app PASSWORD 'old'`);
      const [row] = await server.console('SHOW VERSION');
      // Before version 1.24, RELOAD closes every server connection that uses TLS.
      if (Number(/ 1\.(\d+)/.exec(String(row?.['version']))?.[1]) >= 24) await client.query('SELECT 1');
      else await assert.rejects(client.query('SELECT 1'), /query_wait_timeout/);
      await (await connect('old')).query('SELECT 1');
    });

    it('disconnects a client for which PgBouncer can no longer log in, and spares the other roles', async () => {
      const [client, other] = [await connect('old'), await connect('other', 'other')];
      await change(`ALTER ROLE app PASSWORD 'old'`);
      await server.console('RECONNECT');
      await assert.rejects(client.query('SELECT 1'), /query_wait_timeout|password authentication failed/);
      await other.query('SELECT 1');
      await (await connect('old')).query('SELECT 1');
      await eventually(
        async () => Number(await server.bouncer.setting('query_wait_timeout', soon())) === 120,
      );
    });
  });

import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { Client } from 'pg';
import { parseAddress } from '../../src/domain/address.js';
import { consoleUsersIn } from '../../src/adapters/pgbouncer/console-users.js';
import { askClients } from '../../src/adapters/postgres/client/clients.js';
import { ClientList } from '../../src/proxy/pools/client-list.js';
import { FakeLog } from '../fakes/log.js';
import { eventually } from '../support/eventually.js';
import { giveToServer, startPgBouncer } from './pgbouncer-server.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';

const CONSOLE_ROLES = ['dba', 'pgbouncer', 'pgbouncer, dba'];
const ORDINARY_ROLES = ['db', 'line\n"pgbouncer" "x', 'zebra'];

describe('roles with names that mean something to PgBouncer', () => {
  let postgres: PostgresServer;
  let admin: Client;
  before(async () => {
    postgres = await startPostgres();
    admin = await postgres.connect();
    for (const name of [...CONSOLE_ROLES, ...ORDINARY_ROLES, 'stats', 'pgcmail', 'pgcm_proxy'])
      await admin.query(`CREATE ROLE ${admin.escapeIdentifier(name)} LOGIN`);
    await admin.query('CREATE DATABASE pgbouncer');
    await admin.query(`CREATE SCHEMA pgcm;
      CREATE FUNCTION pgcm.clients(OUT name text, OUT secret text) RETURNS SETOF record LANGUAGE sql AS $$
        SELECT rolname::text, 'theirs' FROM pg_roles WHERE rolcanlogin AND NOT rolsuper AND rolname !~ '^pgcm'
        UNION ALL VALUES ('long', repeat('x', 2048)) $$`);
  });
  after(async () => {
    await admin.end();
    await postgres.stop();
  });

  /** pg returns an array of results for several statements. */
  const query = async (sql: string) =>
    [await admin.query<Record<string, unknown>>(sql)].flat().flatMap(({ rows }) => rows);

  for (const version of ['old', 'new'] as const) {
    it(`neither open the console, nor lock anybody out (${version} PgBouncer)`, async (t) => {
      const databases = `* = host=127.0.0.1 port=${postgres.port}`;
      const server = await startPgBouncer({ version, databases, password: 'secret' });
      const [file, included] = [join(server.folder, 'users'), join(server.folder, 'more.ini')];
      writeFileSync(
        included,
        'auth_type = scram-sha-256\nadmin_users = pgbouncer, dba\nstats_users = stats\n',
      );
      giveToServer(included, 0o640);
      writeFileSync(server.iniFile, `${readFileSync(server.iniFile, 'utf8')}%include ${included}\n`);
      let isReloaded = false;
      const list = new ClientList({
        ...{ file, bouncers: [server.bouncer], log: new FakeLog() },
        admin: { name: 'pgbouncer', secret: 'secret' },
        primary: () => parseAddress('127.0.0.1'),
        ask: () => askClients({ query }),
        consoleUsers: (signal) => consoleUsersIn([server.iniFile], signal),
        afterReload: () => Promise.resolve(void (isReloaded = true)),
      });
      const stop = new AbortController();
      const running = list.run(stop.signal);
      t.after(async () => {
        stop.abort();
        await running;
        await server.stop();
      });
      await eventually(() => isReloaded);
      const logIn = async (user: string, database: string, password = 'theirs'): Promise<void> => {
        const client = new Client({
          host: '127.0.0.1',
          port: server.port,
          user,
          database,
          password,
          ssl: false,
        });
        await client.connect().finally(() => client.end());
      };
      await logIn('pgbouncer', 'pgbouncer', 'secret');
      for (const role of [...CONSOLE_ROLES, ...ORDINARY_ROLES])
        await assert.rejects(logIn(role, 'pgbouncer'), role);
      // The site has chosen this role for its monitoring, and it can only read.
      await logIn('stats', 'pgbouncer');
      for (const role of ORDINARY_ROLES) await logIn(role, 'postgres');
      assert.deepEqual(list.shutOut.value.map(({ why, name }) => `${why} ${name}`).sort(), [
        'console-database pgbouncer',
        ...CONSOLE_ROLES.map((name) => `console-user ${name}`),
        'own-prefix pgcmail',
        'too-long long',
      ]);
    });
  }
});

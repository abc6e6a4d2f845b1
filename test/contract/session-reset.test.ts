import assert from 'node:assert/strict';
import { appendFileSync, readFileSync } from 'node:fs';
import { after, afterEach, before, beforeEach, describe, it } from 'node:test';
import type { Client, ClientConfig } from 'pg';
import { SESSION_MARK } from '../../src/domain/routing/session-use.js';
import { packageFile } from '../../src/util/files/package-root.js';
import { topologyOf } from '../fakes/topologies.js';
import { eventually } from '../support/eventually.js';
import { EndpointHost } from './endpoint-host.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';

const RESET = readFileSync(packageFile('templates', 'pgbouncer.ini.template'), 'utf8')
  .split('\n')
  .filter((line) => line.startsWith('server_reset_query'));

const SCHEMA = `
  CREATE ROLE other;
  CREATE ROLE visitor LOGIN IN ROLE other;
  ALTER ROLE visitor SET role = other;
  ALTER ROLE visitor SET work_mem = '5MB';
  CREATE SEQUENCE numbers`;

async function valueOf(client: Client, expression: string): Promise<unknown> {
  return (await client.query<{ value: unknown }>(`SELECT ${expression} AS value`)).rows[0]?.value;
}

const LOCKS = `(SELECT count(*)::int FROM pg_locks WHERE locktype = 'advisory')`;

/** What a client leaves, and what shows it to the next one. */
const LEFTOVERS: readonly (readonly [statement: string, expression: string, clean: unknown])[] = [
  ['SELECT pg_advisory_lock(42)', LOCKS, 0],
  [`SET shop.tenant = 'acme'`, `current_setting('shop.tenant')`, ''],
  [`SELECT set_config('search_path', '', false)`, `current_setting('search_path')`, '"$user", public'],
  ['SET ROLE other', 'current_user::text', 'postgres'],
  ['SET SESSION AUTHORIZATION other', 'session_user::text', 'postgres'],
  ['DECLARE c CURSOR WITH HOLD FOR SELECT 1', '(SELECT count(*)::int FROM pg_cursors)', 0],
  ['PREPARE q AS SELECT 1', '(SELECT count(*)::int FROM pg_prepared_statements WHERE from_sql)', 0],
  // A standby refuses every query in this mode, so the reset must end it before it runs one.
  [
    'SET default_transaction_isolation = serializable',
    `current_setting('transaction_isolation')`,
    'read committed',
  ],
];

let primary: PostgresServer;
let standby: PostgresServer;
before(async () => {
  primary = await startPostgres();
  const admin = await primary.connect();
  await admin.query(SCHEMA).finally(() => admin.end());
  standby = await startPostgres({ standbyOf: primary, addresses: ['127.0.0.2'] });
});
after(() => Promise.all([primary.stop(), standby.stop()]));

for (const version of ['new', 'old'] as const) {
  describe(`the reset between pooled clients, with the ${version} PgBouncer`, () => {
    let host: EndpointHost;
    beforeEach(async () => {
      // With one backend in each pool, the next client always gets the same one.
      const to = 'host={{.Host}} dbname=postgres pool_size=1';
      const databases = `postgres = ${to} port=${primary.port}\nstandby = host=127.0.0.2 dbname=postgres pool_size=1 port=${standby.port}`;
      const readers = { fallback: 'primary', topology: topologyOf('pg01') } as const;
      host = await EndpointHost.start(version, databases, '127.0.0.1', readers);
      await host.stopProxy();
      appendFileSync(host.file('template'), `${RESET.join('\n')}\n`);
      await host.startProxy();
      for (const name of ['pooled', 'read-only'] as const) {
        const admin = await host.connect(name, { user: 'pgbouncer', database: 'pgbouncer' });
        await eventually(async () => JSON.stringify(await admin.query('SHOW CONFIG')).includes('RESET ALL'));
        await admin.end();
      }
    });
    afterEach(() => host.stop());

    const two = (name: 'pooled' | 'read-only', config: ClientConfig = {}): Promise<[Client, Client]> =>
      Promise.all([host.connect(name, config), host.connect(name, config)]);
    const untilNamed = (user: string, database = 'postgres', application = SESSION_MARK): Promise<void> =>
      eventually(() =>
        (host.state?.pooledTools ?? []).some(
          (one) => one.user === user && one.database === database && one.application === application,
        ),
      );

    it('leaves nothing to the next client of the primary', async () => {
      const [one, next] = await two('pooled');
      for (const [statement, expression, clean] of [
        ...LEFTOVERS,
        ['LISTEN jobs', '(SELECT count(*)::int FROM pg_listening_channels())', 0],
        ['CREATE TEMP TABLE mine ()', `to_regclass('mine')`, null],
      ] as const) {
        await one.query(statement);
        assert.equal(await valueOf(next, expression), clean, statement);
      }
      await one.query(`SELECT nextval('numbers')`);
      await assert.rejects(next.query(`SELECT currval('numbers')`), /not yet defined/);
    });

    it('leaves nothing to the next reader of a standby, and names one that takes a lock', async () => {
      const [one, next] = await two('read-only', { database: 'standby' });
      await one.query('SELECT pg_advisory_lock(42)');
      await untilNamed('postgres', 'standby');
      for (const [statement, expression, clean] of [
        ...LEFTOVERS,
        ['RESET ALL', `current_setting('default_transaction_read_only')`, 'on'],
      ] as const) {
        await one.query(statement);
        assert.equal(await valueOf(next, expression), clean, statement);
      }
    });

    it("keeps the backend, the role's own settings, and what PgBouncer tracks for each client", async () => {
      const one = await host.connect('pooled', { user: 'visitor', application_name: 'one' });
      // The old PgBouncer does not pass on an empty name.
      const name = version === 'old' ? 'next' : '';
      const next = await host.connect('pooled', { user: 'visitor', application_name: name });
      const pid = await valueOf(one, 'pg_backend_pid()');
      await one.query(`SET TimeZone = 'Asia/Tokyo'; SET work_mem = '9MB'; SET ROLE NONE; LISTEN jobs`);
      const state = `concat_ws(' ', current_user, current_setting('work_mem'), current_setting('TimeZone') = 'Asia/Tokyo', current_setting('application_name'))`;
      assert.equal(await valueOf(next, state), `other 5MB f ${name}`);
      assert.equal(await valueOf(one, state), 'other 5MB t one');
      assert.equal(await valueOf(one, 'pg_backend_pid()'), pid);
      await one.query('PREPARE q AS SELECT 1');
      await assert.rejects(next.query('EXECUTE q'), /does not exist/);
    });

    it('names a role that listens, even after other clients have used its backend, and a dump', async () => {
      const [one, next] = await two('pooled', { user: 'visitor' });
      const harmless = await host.connect('pooled');
      await harmless.query('SELECT pg_advisory_xact_lock(1); NOTIFY jobs; SET LOCAL ROLE other');
      await one.query('LISTEN jobs');
      for (let count = 0; count < 20; count += 1) await next.query('SELECT 1');
      await untilNamed('visitor');
      assert.equal(host.state?.pooledTools?.length, 1);
      await (await host.connect('pooled', { application_name: 'pg_dump' })).query('BEGIN');
      await untilNamed('postgres', 'postgres', 'pg_dump');
    });

    it('releases no lock on a busy backend without naming its role', async () => {
      const [one, next] = await two('pooled', { user: 'visitor' });
      for (let count = 0; count < 50; count += 1) await next.query('SELECT 1');
      await one.query('SELECT pg_advisory_lock(42)');
      await eventually(async () => (await valueOf(next, LOCKS)) === 0);
      await untilNamed('visitor');
    });

    if (version === 'old') return;

    it("keeps the drivers' prepared statements", async () => {
      for (const client of [
        await host.connect('pooled'),
        await host.connect('read-only', { database: 'standby' }),
      ]) {
        for (let count = 0; count < 3; count += 1) await client.query({ name: 's1', text: 'SELECT 1' });
        const runs = '(SELECT sum(generic_plans + custom_plans)::int FROM pg_prepared_statements)';
        assert.equal(await valueOf(client, runs), 3);
      }
    });
  });
}

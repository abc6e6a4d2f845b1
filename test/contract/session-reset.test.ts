import assert from 'node:assert/strict';
import { appendFileSync, readFileSync } from 'node:fs';
import { after, afterEach, before, beforeEach, describe, it } from 'node:test';
import type { Client, ClientConfig } from 'pg';
import { KeptStateCounts } from '../../src/adapters/postgres/checkup/kept-state.js';
import { withConnection } from '../../src/adapters/postgres/client/connection.js';
import { ofStatistics, STATISTICS_STATE } from '../../src/adapters/postgres/roles/statistics-function.js';
import type { KeptState } from '../../src/domain/routing/session-use.js';
import { packageFile } from '../../src/util/files/package-root.js';
import { topologyOf } from '../fakes/topologies.js';
import { eventually } from '../support/eventually.js';
import { commandsOf } from '../support/manual.js';
import { EndpointHost } from './endpoint-host.js';
import { optionsOf, startPostgres, type PostgresServer } from './postgres-server.js';

const RESET = readFileSync(packageFile('templates', 'pgbouncer.ini.template'), 'utf8')
  .split('\n')
  .filter((line) => line.startsWith('server_reset_query'));

const SCHEMA = `
  CREATE ROLE other;
  CREATE ROLE visitor LOGIN IN ROLE other;
  ALTER ROLE visitor SET role = other;
  ALTER ROLE visitor SET work_mem = '5MB';
  CREATE ROLE third ROLE visitor;
  CREATE SCHEMA pgcm;
  CREATE EXTENSION pg_stat_statements;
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
  const settings = {
    shared_preload_libraries: 'pg_stat_statements',
    'pg_stat_statements.track_utility': 'off',
  };
  primary = await startPostgres({ settings });
  await run(primary, SCHEMA);
  standby = await startPostgres({ standbyOf: primary, addresses: ['127.0.0.2'] });
});
after(() => Promise.all([primary.stop(), standby.stop()]));

async function run(
  server: PostgresServer,
  sql: string,
  database?: string,
): Promise<Record<string, unknown>[]> {
  const admin = await server.connect(database);
  return (await admin.query<Record<string, unknown>>(sql).finally(() => admin.end())).rows;
}

const FORGET = 'SELECT pg_stat_statements_reset()';

function keptState(
  server: PostgresServer,
  counts = new KeptStateCounts(),
  database = 'postgres',
): Promise<readonly KeptState[]> {
  const login = { ...optionsOf(server, '').local, database };
  return withConnection(login, 10_000, new AbortController().signal, (one) => counts.read(one));
}

const keepers = async (server: PostgresServer): Promise<readonly string[]> =>
  (await keptState(server)).map(({ user, feature }) => `${user} ${feature}`);

describe('the counts of kept state', () => {
  it('need no extension, and age while they stand still', async () => {
    await run(primary, 'CREATE DATABASE bare');
    await run(
      primary,
      `SET ROLE other; SELECT pg_try_advisory_lock(1); RESET ROLE; CREATE SCHEMA pgcm`,
      'bare',
    );
    const counts = new KeptStateCounts();
    assert.deepEqual(await keptState(primary, counts, 'bare'), []);
    const changes = async (): Promise<ReturnType<typeof ofStatistics>> =>
      ofStatistics((await run(primary, `SELECT ${STATISTICS_STATE}`, 'bare'))[0] ?? {});
    for (const { sql } of await changes()) await run(primary, sql, 'bare');
    assert.deepEqual(await changes(), []);
    const found = [{ user: 'other', database: 'bare', feature: 'advisory-lock', age: 0 }];
    assert.deepEqual(await keptState(primary, counts, 'bare'), found);
    await eventually(async () => ((await keptState(primary, counts, 'bare'))[0]?.age ?? 0) > 0);
    await run(primary, 'SET ROLE other; SELECT pg_try_advisory_lock(2)', 'bare');
    assert.deepEqual(await keptState(primary, counts, 'bare'), found);
    for (const { sql } of ofStatistics({ has_statistics: false, reads_statistics: true }))
      await run(primary, sql, 'bare');
    assert.deepEqual(await keptState(primary, counts, 'bare'), []);
  });
});

for (const version of ['new', 'old'] as const) {
  describe(`the reset between pooled clients, with the ${version} PgBouncer`, () => {
    let host: EndpointHost;
    beforeEach(async () => {
      // With one backend in each pool, the next client always gets the same one.
      const to = 'host={{.Host}} dbname=postgres pool_size=1';
      const databases = `postgres = ${to} port=${primary.port}\nstandby = host=127.0.0.2 dbname=postgres pool_size=1 port=${standby.port}`;
      const readers = { fallback: 'primary', topology: topologyOf('pg01', { members: [] }) } as const;
      host = await EndpointHost.start(version, databases, '127.0.0.1', readers);
      await host.stopProxy();
      for (const server of [primary, standby]) await run(server, FORGET);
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
      // With PgBouncer 1.26, a client keeps its own session authorization.
      await one.query(`RESET SESSION AUTHORIZATION; SELECT nextval('numbers')`);
      await assert.rejects(next.query(`SELECT currval('numbers')`), /not yet defined/);
    });

    it('leaves nothing to the next reader of a standby, and names one that sets a path', async () => {
      const [one, next] = await two('read-only', { database: 'standby' });
      await one.query('SET search_path = shop');
      await next.query('SELECT 1');
      assert.deepEqual(await keepers(standby), ['postgres setting']);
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

    it('names a role for each kind of state, after a single use, and for nothing harmless', async () => {
      const [one, next] = await two('pooled', { user: 'visitor', application_name: 'one' });
      for (const [statement, ...named] of [
        ['SELECT pg_advisory_xact_lock(1); NOTIFY jobs; SET LOCAL ROLE NONE; SET LOCAL search_path = a'],
        [`SET extra_float_digits = 3; SET TimeZone = 'Asia/Tokyo'; SET statement_timeout = 0`],
        ['SELECT pg_advisory_unlock_all(); RESET ALL'],
        ['LISTEN jobs', 'other listen'],
        ['SELECT pg_advisory_lock(42)', 'other advisory-lock'],
        ['SET ROLE third', 'other setting'],
        [`SELECT set_config('search_path', '', false)`, 'other setting'],
        ['SET SESSION CHARACTERISTICS AS TRANSACTION ISOLATION LEVEL SERIALIZABLE', 'other setting'],
        [`SET statement_timeout = '1min'`, 'other setting'],
      ] as const) {
        await run(primary, FORGET);
        await one.query(statement);
        await next.query('SELECT 1');
        assert.deepEqual(await keepers(primary), named, statement);
      }
    });

    it('names a dump and a pooled database, until that has sessions', async () => {
      const dump = { user: 'visitor', application_name: 'pg_dump' };
      await (await host.connect('session', dump)).query('BEGIN');
      const pooled = await host.connect('pooled', { application_name: 'pg_dump' });
      await pooled.query('BEGIN');
      await eventually(
        () => host.state?.pooledDatabases !== undefined && host.state.pooledTools !== undefined,
      );
      assert.deepEqual(host.state?.pooledTools, [
        { user: 'postgres', database: 'postgres', application: 'pg_dump' },
      ]);
      assert.deepEqual(host.state.pooledDatabases, [{ database: 'postgres', sessionUsers: ['visitor'] }]);
      await host.pooled.console(`SET pool_mode = 'session'`);
      await eventually(
        () =>
          !host.state?.pooledDatabases && !host.state?.pooledTools && !host.state?.backends?.pooled.length,
      );
    });

    it('releases a lock at once, also on a busy backend', async () => {
      const [one, next] = await two('pooled', { user: 'visitor' });
      for (let count = 0; count < 50; count += 1) await next.query('SELECT 1');
      await one.query('SELECT pg_advisory_lock(42)');
      assert.equal(await valueOf(next, LOCKS), 0);
    });

    for (const name of ['pg_terminate_backend', 'set_config', 'pg_advisory_unlock_all']) {
      it(`leaves nothing to the next client of a role that may not call ${name}`, async (t) => {
        const [one, next] = await two('pooled', { user: 'visitor' });
        await one.query('SELECT 1');
        await run(primary, `REVOKE EXECUTE ON FUNCTION ${name} FROM PUBLIC`);
        t.after(() => run(primary, `GRANT EXECUTE ON FUNCTION ${name} TO PUBLIC`));
        await one.query(`CREATE TEMP TABLE mine (); SET work_mem = '9MB'`);
        assert.equal(await valueOf(next, `concat(to_regclass('mine'), current_setting('work_mem'))`), '5MB');
      });
    }

    it("stays out of the manual's list of slow queries", async () => {
      for (const name of ['pooled', 'read-only'] as const) {
        const client = await host.connect(name);
        for (let count = 0; count < 2; count += 1) await client.query('SELECT 1 AS own');
      }
      const [, list = ''] = commandsOf('docs/slow-queries.md', 'Find them');
      const rows = await run(primary, /'(.*)'$/.exec(list)?.[1] ?? '');
      assert.deepEqual(rows.map(({ query }) => query).sort(), ['SELECT $1 AS own', FORGET]);
    });

    if (version === 'old') return;

    it('keeps the backend of a reader whose role is serializable by default', async (t) => {
      await run(primary, 'ALTER ROLE visitor SET default_transaction_isolation = serializable');
      t.after(() => run(primary, 'ALTER ROLE visitor RESET default_transaction_isolation'));
      await eventually(async () =>
        JSON.stringify(await run(standby, 'TABLE pg_db_role_setting')).includes('serializable'),
      );
      const reader = await host.connect('read-only', { user: 'visitor', database: 'standby' });
      const pids = new Set<unknown>();
      for (let count = 0; count < 3; count += 1) {
        await reader.query('BEGIN ISOLATION LEVEL REPEATABLE READ');
        pids.add(await valueOf(reader, 'pg_backend_pid()'));
        await reader.query('END');
      }
      assert.equal(pids.size, 1);
    });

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

import assert from 'node:assert/strict';
import { rmSync, utimesSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { unloggedTablesResponse } from '../../src/adapters/grpc/checkup.js';
import { unloggedTables } from '../../src/adapters/postgres/checkup/unlogged.js';
import { withConnection } from '../../src/adapters/postgres/client/connection.js';
import { switchoverFindings } from '../../src/checks/findings/all.js';
import { unloggedFindings } from '../../src/checks/findings/losses.js';
import { describeFinding } from '../../src/domain/checks/finding.js';
import { rowOf } from '../../src/domain/checks/finding-kinds.js';
import { withInspection } from '../fakes/facts.js';
import { eventually } from '../support/eventually.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';
import { loginOf, realFacts, run } from './real-facts.js';

const never = new AbortController().signal;

describe('what a switchover names beforehand', () => {
  let pg01: PostgresServer;
  let pg02: PostgresServer;

  async function said(wanted: string): Promise<string> {
    const { facts, options } = await realFacts({ pg01, pg02 });
    const value = unloggedTablesResponse.parse(
      unloggedTablesResponse.encode(await unloggedTables(loginOf(pg01), never)),
    );
    const found = [
      ...switchoverFindings(facts, options, 'own'),
      ...unloggedFindings({ kind: 'answer', value }, 'pg01'),
    ];
    const all = found.filter(({ kind }) => kind === wanted);
    assert.ok(
      all.every(({ weight }) => weight === (rowOf(wanted).switchover === 'loss' ? 'forbids' : 'notice')),
    );
    return all.map(describeFinding).join('\n');
  }
  const untilSaid = (kind: string, text: RegExp): Promise<unknown> =>
    eventually(async () => text.test(await said(kind)), { what: String(text) });

  /** Ends the statement while it waits for an older transaction, as the shutdown in a switchover does. */
  async function cut(statement: string, notice: RegExp): Promise<void> {
    const [older, client] = [await pg01.connect(), await pg01.connect()];
    client.on('error', () => undefined);
    await older.query('BEGIN; INSERT INTO parted VALUES (1)');
    const ended = assert.rejects(client.query(statement));
    await untilSaid('half-done', notice);
    await run(pg01, `SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE wait_event_type = 'Lock'`);
    await ended;
    await older.end();
  }
  const invalid = async (): Promise<string> =>
    (await run(pg01, 'SELECT indexrelid::regclass FROM pg_index WHERE NOT indisvalid'))
      .map(({ indexrelid }) => indexrelid)
      .join();

  before(async () => {
    pg01 = await startPostgres({
      settings: { autovacuum: 'off', synchronous_standby_names: 'pg02', synchronous_commit: 'local' },
    });
    await run(
      pg01,
      'CREATE TABLE parted (id int) PARTITION BY LIST (id)',
      'CREATE TABLE part PARTITION OF parted FOR VALUES IN (1)',
    );
    pg02 = await startPostgres({ standbyOf: pg01 });
    await run(
      pg02,
      `ALTER SYSTEM SET primary_conninfo = 'host=${pg01.folder} port=${pg01.port} user=postgres application_name=pg02'`,
      'SELECT pg_reload_conf()',
    );
    await eventually(
      async () =>
        (await run(pg01, `SELECT FROM pg_stat_replication WHERE application_name = 'pg02'`)).length > 0,
    );
  });
  after(async () => {
    await pg02.stop();
    await pg01.stop();
  });

  it('the physical slot of another program, until the target has it', async () => {
    const create = (name: string): string => `SELECT pg_create_physical_replication_slot('${name}', true)`;
    await run(pg01, create('streamer'), create('pg03'));
    const text = await said('physical-slots');
    assert.match(text, /pg02 lacks these physical replication slots.*: streamer \(/);
    assert.ok(text.includes(`run on pg02 for each: ${create('NAME')}`));
    await run(pg02, create('streamer'));
    assert.equal(await said('physical-slots'), '');
  });

  it("no slot that Pacemaker's stock agent has made for a member", async () => {
    await run(pg01, `SELECT pg_create_physical_replication_slot('ha_slot_pg02', true)`);
    assert.match(await said('physical-slots'), /ha_slot_pg02/);
    const { facts, options } = await realFacts({ pg01, pg02 });
    const withStockAgent = withInspection(facts, 'pg01', ({ checkup, ...rest }) => ({
      ...rest,
      checkup: checkup && { ...checkup, runsPostgres: false },
    }));
    assert.ok(
      switchoverFindings(withStockAgent, options, 'own').every(({ kind }) => kind !== 'physical-slots'),
    );
    await run(pg01, `SELECT pg_drop_replication_slot('ha_slot_pg02')`);
  });

  it('an unlogged table that is in use, also while it has no rows', async () => {
    const odd = `"Odd ""name'"`;
    await run(pg01, `CREATE UNLOGGED TABLE ${odd} AS SELECT 1 AS id`, `DELETE FROM ${odd}`);
    assert.match(await said('unlogged-tables'), /: postgres.public.Odd "name' \(/);
    await run(pg01, `TRUNCATE ${odd}`);
    assert.equal(await said('unlogged-tables'), '');
    assert.equal((await unloggedTables(loginOf(pg01), never, 'all')).count, 1);
    await run(pg01, `DROP TABLE ${odd}`);
  });

  it('no table whose loss is accepted for good, however many come before the one that matters', async () => {
    const caches = Array.from({ length: 12 }, (_, n) => `cache_${n}`);
    const tables = [...caches, 'orders'];
    await run(pg01, ...tables.map((name) => `CREATE UNLOGGED TABLE ${name} AS SELECT 1`));
    assert.match(await said('unlogged-tables'), /, and 3 more/);
    await run(pg01, `ALTER ROLE ALL SET pgcm.accept_loss = 'public.cache_*, public.order., orders'`);
    assert.match(await said('unlogged-tables'), /tables: postgres.public.orders \(/);
    await run(pg01, `ALTER DATABASE postgres SET pgcm.accept_loss = '*.cache_*,postgres.public.orders'`);
    assert.equal(await said('unlogged-tables'), '');
    await run(
      pg01,
      'ALTER ROLE ALL RESET ALL',
      'ALTER DATABASE postgres RESET ALL',
      `DROP TABLE ${tables.join()}`,
    );
  });

  it('a database that admits nobody, until all of its unlogged tables are given up', async () => {
    await run(pg01, 'CREATE DATABASE closed ALLOW_CONNECTIONS false');
    assert.match(await said('loss-unknown'), /in these databases: closed \(/);
    await run(pg01, `ALTER DATABASE closed SET pgcm.accept_loss = '*'`);
    assert.equal(await said('loss-unknown'), '');
  });

  it('an unlogged table in a tablespace, without a login to a database that has none', async () => {
    const sessions = async (): Promise<unknown> =>
      (await run(pg01, `SELECT sessions FROM pg_stat_database WHERE datname = 'plain'`))[0]?.['sessions'];
    await run(pg01, 'CREATE DATABASE plain', 'CREATE DATABASE spaced');
    const [plain] = await run(pg01, `SELECT oid::text FROM pg_database WHERE datname = 'plain'`);
    utimesSync(join(pg01.data, 'base', String(plain?.['oid'])), 0, 0);
    const login = { ...loginOf(pg01), database: 'spaced' };
    await withConnection(login, 10_000, never, async (session) => {
      await session.query('SET allow_in_place_tablespaces = on');
      await session.query(`CREATE TABLESPACE fast LOCATION ''`);
      await session.query('CREATE UNLOGGED TABLE public.carts TABLESPACE fast AS SELECT 1');
    });
    assert.match(await said('unlogged-tables'), /spaced.public.carts/);
    assert.equal(await sessions(), '0');
    await run(pg01, 'DROP DATABASE spaced');
  });

  it('an unlogged table whose init fork a listing has missed, as it can during a rewrite', async () => {
    await run(pg01, 'CREATE UNLOGGED TABLE jobs AS SELECT 1');
    const [row] = await run(pg01, `SELECT pg_relation_filepath('jobs') AS file`);
    rmSync(join(pg01.data, `${String(row?.['file'])}_init`));
    assert.match(await said('unlogged-tables'), /postgres.public.jobs/);
    await run(pg01, 'DROP TABLE jobs');
  });

  it('a used unlogged sequence, unless its table is emptied too', async () => {
    await run(pg01, 'CREATE UNLOGGED SEQUENCE tickets', 'CREATE UNLOGGED TABLE carts (id serial)');
    await run(pg01, `SELECT nextval('carts_id_seq')`);
    assert.equal(await said('unlogged-sequences'), '');
    await run(pg01, `SELECT setval('tickets', 50, false)`);
    assert.match(await said('unlogged-sequences'), /tickets/);
    await run(pg01, 'ALTER SEQUENCE tickets RESTART', `SELECT nextval('tickets')`);
    assert.match(await said('unlogged-sequences'), /: postgres.public.tickets \(.*SET LOGGED/);
    await run(pg01, 'ALTER SEQUENCE tickets SET LOGGED');
    assert.equal(await said('unlogged-sequences'), '');
  });

  it('the tables whose changes autovacuum would forget', async () => {
    await run(pg01, 'CREATE TABLE busy AS SELECT generate_series(1, 100000)');
    await untilSaid('statistics', /: postgres.public.busy \(/);
    await run(pg01, 'ANALYZE');
    assert.equal(await said('statistics'), '');
  });

  it('a direct connection', async (t) => {
    assert.equal(await said('direct-clients'), '');
    const client = await pg01.connect();
    t.after(() => client.end());
    await client.query('SET application_name = cron');
    await untilSaid(
      'direct-clients',
      /: 1 from this host \(user postgres, database postgres, application cron\) \(/,
    );
  });

  it('CREATE INDEX CONCURRENTLY and REINDEX CONCURRENTLY, which leave invalid indexes', async () => {
    await cut(
      '/* migration */ create index\n concurrently by_id ON part (id)',
      /runs CREATE INDEX CONCURRENTLY.*NOT indisvalid/,
    );
    assert.equal(await invalid(), 'by_id');
    await run(pg01, 'DROP INDEX by_id', 'CREATE INDEX by_id ON part (id)');
    await cut('REINDEX TABLE CONCURRENTLY part', /runs REINDEX CONCURRENTLY.*_ccnew/);
    assert.equal(await invalid(), 'by_id_ccnew');
  });

  it('DETACH PARTITION CONCURRENTLY, which FINALIZE completes', async () => {
    await cut('ALTER TABLE parted DETACH PARTITION part CONCURRENTLY', /half detached.*FINALIZE/);
    assert.deepEqual(await run(pg01, 'SELECT inhdetachpending FROM pg_inherits'), [
      { inhdetachpending: true },
    ]);
    assert.deepEqual(
      await run(pg01, 'ALTER TABLE parted DETACH PARTITION part FINALIZE', 'TABLE pg_inherits'),
      [],
    );
  });

  it('a dump between two of its statements', async (t) => {
    const client = await pg01.connect();
    t.after(() => client.end());
    await client.query('SET application_name = pg_dump; BEGIN');
    assert.match(await said('half-done'), /runs a dump.*incomplete file/);
  });
});

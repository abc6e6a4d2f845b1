import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { eventually } from '../support/eventually.js';
import { ImportPair, PAIR_SETTINGS, stirring } from './import-pair.js';
import { startPostgres } from './postgres-server.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

const SCHEMA = `
  CREATE TYPE mood AS ENUM ('fine'); CREATE DOMAIN positive AS int CHECK (VALUE > 0);
  CREATE FUNCTION label() RETURNS text LANGUAGE sql AS $$ SELECT 'a' $$;
  CREATE TABLE big (id serial PRIMARY KEY, m mood, p positive, note text DEFAULT label(), n int CONSTRAINT once UNIQUE);
  INSERT INTO big (m) SELECT 'fine' FROM generate_series(1, 100);
  CREATE TABLE a (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, big int REFERENCES big, x int); INSERT INTO a (big, x) VALUES (1, 1);
  CREATE TABLE "B b" (id serial PRIMARY KEY, a int REFERENCES a, old text); INSERT INTO "B b" (a) VALUES (1);
  CREATE TABLE gone (id int PRIMARY KEY); CREATE SEQUENCE days AS int CYCLE;
  CREATE VIEW seen AS SELECT a.id, a.big FROM a GROUP BY a.id; CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM seen;
  CREATE UNIQUE INDEX ON total (count); COMMENT ON COLUMN big.note IS 'it IS ''odd'''; COMMENT ON TABLE a IS 'stays';
  CREATE TABLE events (day int PRIMARY KEY DEFAULT nextval('days'), big int REFERENCES big) PARTITION BY LIST (day); CREATE INDEX ON events (big);
  CREATE TABLE day1 PARTITION OF events FOR VALUES IN (1); CREATE TABLE later PARTITION OF events DEFAULT; INSERT INTO events VALUES (1), (2);
  CREATE TRIGGER same BEFORE UPDATE ON events FOR EACH ROW EXECUTE FUNCTION suppress_redundant_updates_trigger();
  CREATE POLICY few ON big USING (id < 10); ALTER TABLE big ENABLE ROW LEVEL SECURITY; CREATE STATISTICS both_columns ON id, n FROM big;
  UPDATE big SET p = 7; ALTER DOMAIN positive ADD CONSTRAINT small CHECK (VALUE < 5) NOT VALID; UPDATE big SET p = 1 WHERE id < 100;
  GRANT SELECT, UPDATE (big) ON a TO PUBLIC`;

/** Each with the tables that must be copied again. Its writes stop the replication, until the copy is repeated. */
const MIGRATIONS = [
  ['nothing', '', ''],
  [
    'added, dropped and renamed columns and tables, with writes in between',
    `ALTER TABLE a ADD token uuid DEFAULT gen_random_uuid(); INSERT INTO a (x) VALUES (2); INSERT INTO big DEFAULT VALUES;
     INSERT INTO gone VALUES (1); DROP TABLE gone; UPDATE "B b" SET old = 'x'; ALTER TABLE "B b" DROP old;
     ALTER TABLE "B b" RENAME TO c; UPDATE c SET a = 2; ALTER TABLE c RENAME TO b; INSERT INTO big DEFAULT VALUES`,
    'public.a, public.b',
  ],
  [
    'changes that leave the rows of a table as they are',
    `ALTER TYPE mood ADD VALUE 'bad' BEFORE 'fine'; ALTER TYPE mood ADD VALUE 'good'; UPDATE big SET m = 'bad' WHERE id = 1;
     ALTER TABLE big DROP CONSTRAINT once; UPDATE big SET n = 1 WHERE id < 100; CREATE INDEX CONCURRENTLY ON big (n); ALTER INDEX big_pkey RENAME TO big_key;
     CREATE OR REPLACE FUNCTION label() RETURNS text LANGUAGE sql AS $$ SELECT 'b' $$; COMMENT ON COLUMN big.note IS NULL;
     DROP POLICY few ON big; ALTER TABLE big DISABLE ROW LEVEL SECURITY; ALTER SEQUENCE big_id_seq INCREMENT 2; DROP STATISTICS both_columns;
     CREATE OR REPLACE VIEW seen AS SELECT id, big, 1 AS more FROM a; REVOKE SELECT ON a FROM PUBLIC; VACUUM FULL big;
     ALTER INDEX day1_big_idx RENAME TO day1_big; CREATE EXTENSION pg_trgm; ALTER SEQUENCE days AS bigint NO CYCLE`,
    '',
  ],
  [
    'a new partition that takes rows from the default one, and a detached one',
    `CREATE TABLE day2 (day int DEFAULT nextval('days') CONSTRAINT own_name PRIMARY KEY, big int); INSERT INTO day2 TABLE later; DELETE FROM later;
     ALTER TABLE events ATTACH PARTITION day2 FOR VALUES IN (2); ALTER TABLE events DETACH PARTITION day1`,
    'public.day1, public.day2',
  ],
  ['a rewrite that keeps the definition', 'ALTER TABLE a ALTER x TYPE int USING x * 100', 'public.a'],
  ['a renamed value of an enum', `ALTER TYPE mood RENAME VALUE 'fine' TO 'well'`, 'public.big'],
] as const;

/** Copying a table with this check waits while the cluster has the role `waiting`. */
const PASSES = `CREATE FUNCTION passes() RETURNS bool LANGUAGE plpgsql AS $$ BEGIN
  WHILE EXISTS (SELECT FROM pg_roles WHERE rolname = 'waiting') LOOP PERFORM pg_sleep(0.1); END LOOP;
  RETURN NOT EXISTS (SELECT FROM pg_roles WHERE rolname = 'failing'); END $$`;

const brought = (said: string): string =>
  [...said.matchAll(/^bringing .* in shop: (.*)/gm)].map(([, names]) => names).join('; ');

async function savedRows(pair: ImportPair, said: string) {
  const names = [...said.matchAll(/Saving its rows as (.*) in the cluster/g)].map(([, name = '']) => name);
  const rows = await Promise.all(
    names.map((name) => pair.ask('cluster', `SELECT t::text FROM ${name} t`, 'pgcm_dropped')),
  );
  return rows.map(String).sort();
}

describe('another pgcm import copy', () => {
  let pair: ImportPair;
  before(async () => {
    pair = await ImportPair.start();
    pair.psql(`${SCHEMA}; ${PASSES}`);
    await copy();
  });
  after(() => pair.stop());

  async function copy(): Promise<string> {
    const said = await pair.run('copy');
    assert.match(said, /^done/);
    pair.assertEqualDumps();
    assert.equal(await pair.ask('source', 'SELECT count(*) FROM pg_replication_slots'), '1');
    return said;
  }

  for (const [title, migration, renewed] of MIGRATIONS)
    it(`follows ${title}`, async () => {
      pair.psql(migration);
      assert.equal(brought(await copy()), renewed);
      assert.match(await pair.run('switch', 'dry-run', 'one-way', 'accept-new-types'), /^done/);
    });

  it('computes generated columns and indexes again after their function has changed', async () => {
    const times = (factor: number): string =>
      `CREATE OR REPLACE FUNCTION times(int) RETURNS int LANGUAGE sql IMMUTABLE AS 'SELECT $1 * ${factor}'`;
    pair.psql(`${times(2)}; CREATE TABLE computed (id int PRIMARY KEY, n int GENERATED ALWAYS AS (times(id)) STORED);
      INSERT INTO computed VALUES (1); CREATE INDEX ON big (times(id))`);
    await copy();
    assert.match(await pair.run('switch', 'dry-run', 'one-way', 'accept-new-types'), /^done/);
    pair.psql(`${times(3)}; UPDATE computed SET id = id; REINDEX TABLE big`);
    await copy();
    assert.equal(
      await pair.ask('cluster', 'SET enable_seqscan = off; SELECT id FROM big WHERE times(id) = 6'),
      2,
    );
    assert.match(
      await pair.run('switch', 'dry-run', 'one-way', 'accept-new-types'),
      /^refused.*computed differs/,
    );
    assert.equal(brought(await copy()), 'public.computed');
  });

  it('brings a table although a transaction is older than its publication', async () => {
    const client = await pair.source.connect('shop');
    await client.query('BEGIN; UPDATE big SET n = 2 WHERE id = 1');
    pair.psql(
      'CREATE TABLE archive (id int PRIMARY KEY); INSERT INTO archive VALUES (1); REVOKE INSERT ON archive FROM app',
    );
    const commit = async (): Promise<void> => {
      const isPublished = `SELECT true FROM pg_publication_tables WHERE tablename = 'archive'`;
      await eventually(async () => (await pair.ask('source', isPublished)) === true, {
        limit: 60_000,
        every: 200,
      });
      await delay(3_000);
      await client.query('COMMIT').finally(() => client.end());
    };
    await Promise.all([copy(), commit()]);
  });

  it('yields to the application, and keeps the other tables when one is migrated meanwhile', async () => {
    pair.psql(`CREATE TABLE slow (id int PRIMARY KEY CHECK (id > 1 OR passes()), pad text);
      INSERT INTO slow SELECT generate_series(1, 400), repeat('x', 100000); ALTER DATABASE shop SET statement_timeout = '20s'`);
    await pair.ask('cluster', 'CREATE ROLE waiting');
    const disturb = async (): Promise<void> => {
      await eventually(
        async () =>
          (await pair.ask('cluster', `SELECT true FROM pg_stat_activity WHERE wait_event = 'PgSleep'`)) ===
          true,
        { limit: 60_000 },
      );
      await pair.ask(
        'source',
        `SET lock_timeout = '5s'; TRUNCATE slow; INSERT INTO slow VALUES (2); ALTER TABLE b RENAME TO d; UPDATE d SET a = 1`,
      );
    };
    const [said] = await Promise.all([
      copy(),
      disturb().finally(() => pair.ask('cluster', 'DROP ROLE waiting')),
    ]);
    assert.match(said, /yielding to a session .* lock on public\.slow/);
    assert.equal(brought(said), 'public.slow; public.d');
  });

  it('names a table that cannot be copied, and keeps the others', async () => {
    pair.psql(
      'CREATE TABLE bad (id int PRIMARY KEY CHECK (passes())); INSERT INTO bad VALUES (1); CREATE TABLE good (id int PRIMARY KEY)',
    );
    await pair.ask('cluster', 'CREATE ROLE failing');
    const said = await pair.run('copy');
    await pair.ask('cluster', 'DROP ROLE failing');
    assert.match(said, /^stopped.*rows of public\.bad: .*violates check constraint/);
    assert.equal(await pair.ask('source', 'SELECT count(*) FROM pg_replication_slots'), '1');
    assert.equal(brought(await copy()), 'public.bad');
  });

  it('drops no rows that only the cluster has', async () => {
    await pair.ask('cluster', 'CREATE TABLE notes AS SELECT 1');
    assert.match(await pair.run('copy'), /^stopped.*did not come from the source, in public\.notes/);
    await pair.ask('cluster', 'DROP TABLE notes');
    await copy();
  });

  it('saves the rows of a table that the source has dropped, also if a new one has its name', async () => {
    const odd = `"it's $(odd)"`;
    pair.psql(`CREATE TYPE size AS ENUM ('groß'); CREATE TABLE ${odd} (id int PRIMARY KEY, s size, twice int GENERATED ALWAYS AS (id * 2) STORED);
      INSERT INTO ${odd} VALUES (1, 'groß'); CREATE TABLE again (id int PRIMARY KEY); INSERT INTO again VALUES (7);
      CREATE TABLE moved (id int PRIMARY KEY); INSERT INTO moved VALUES (1)`);
    await copy();
    pair.psql(
      `DROP TABLE ${odd}, again; DROP TYPE size; CREATE TABLE again (id int PRIMARY KEY); ALTER TABLE moved RENAME TO renamed`,
    );
    assert.deepEqual(await savedRows(pair, await copy()), ['(1,groß,2)', '(7)']);
  });

  it('renews exactly the tables from which a failover has taken changes', async () => {
    assert.match(await pair.run('switch', 'dry-run', 'one-way', 'accept-new-types'), /^done/);
    const standby = await startPostgres({ settings: PAIR_SETTINGS, standbyOf: pair.cluster });
    const client = await standby.connect();
    await client.query(`ALTER SYSTEM SET primary_conninfo = ''`);
    await client.query('SELECT pg_reload_conf()');
    await eventually(async () => (await client.query('TABLE pg_stat_wal_receiver')).rowCount === 0).finally(
      () => client.end(),
    );
    pair.psql('INSERT INTO good VALUES (1); DELETE FROM slow');
    const isGivenUp = `SELECT confirmed_flush_lsn >= '${String(await pair.ask('source', 'SELECT pg_current_wal_lsn()'))}' FROM pg_replication_slots`;
    await eventually(async () => (await pair.ask('source', isGivenUp)) === true, { limit: 30_000 });
    await pair.cluster.stop();
    pair.cluster = standby;
    await standby.promote();
    assert.match((await pair.trouble()) ?? '', /may lack changes/);
    assert.match(
      await pair.run('switch', 'one-way', 'accept-new-types'),
      /^refused.*public\.good differs.*differ too: public\.slow/s,
    );
    assert.equal(brought(await copy()), 'public.good, public.slow');
    assert.equal(await pair.trouble(), '');
  });

  it('renews a table that stops the replication', async () => {
    for (const side of ['cluster', 'source'] as const) await pair.ask(side, 'INSERT INTO good VALUES (2)');
    const said = await copy();
    // PostgreSQL 18 has other words for it.
    assert.match(said, /replication of public\.good .*(duplicate key|conflict=insert_exists)/);
    assert.equal(brought(said), 'public.good');
  });

  it('finds a missing row of a busy log without a key, and needs no pause for that', async () => {
    pair.psql(
      'CREATE TABLE log (n int); ALTER TABLE log REPLICA IDENTITY FULL; INSERT INTO log SELECT generate_series(1, 30000)',
    );
    await copy();
    await pair.ask('cluster', 'DELETE FROM log WHERE n = 7');
    const client = await pair.source.connect('shop');
    await client.query('SET application_name = logger');
    const logging = assert.rejects(client.query(stirring('INSERT INTO log VALUES (0)')), /terminating/);
    await pair.ask('source', 'ALTER ROLE mover SUPERUSER');
    const said = await pair.run('switch', 'dry-run', 'one-way', 'accept-new-types');
    await pair.ask(
      'source',
      `ALTER ROLE mover NOSUPERUSER; SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'logger'`,
    );
    await logging;
    assert.match(said, /^refused.*public\.log differs/);
    assert.equal(brought(await copy()), 'public.log');
  });

  it('ends with equal dumps, and leaves nothing on the source', async () => {
    assert.match(await pair.run('switch', 'one-way', 'accept-new-types'), /^done/);
    assert.match(await pair.run('finish'), /^done/);
    pair.assertEqualDumps();
    const left =
      'SELECT FROM pg_publication UNION ALL SELECT FROM pg_replication_slots UNION ALL SELECT FROM pg_db_role_setting WHERE setrole <> 0';
    assert.equal(await pair.ask('source', `SELECT count(*) FROM (${left}) t`), '0');
  });
});

it('copies as many databases as the cluster has workers, and again only the one that has lost its slot', async (t) => {
  const pair = await ImportPair.start({ max_logical_replication_workers: '2' });
  t.after(() => pair.stop());
  pair.databases = ['other', 'shop'];
  await pair.ask('source', 'CREATE DATABASE other OWNER app');
  for (const name of pair.databases) pair.psql('CREATE TABLE a (id int PRIMARY KEY)', 'app', name);
  pair.psql('CREATE TABLE b (id int PRIMARY KEY); INSERT INTO b VALUES (5)');
  assert.match(await pair.run('copy'), /^done/);
  await pair.ask('cluster', 'ALTER SUBSCRIPTION pgcm_import DISABLE');
  const drop = `SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE database = 'shop' AND NOT active`;
  await eventually(async () => (await pair.ask('source', drop)) !== undefined, { limit: 30_000 });
  pair.psql('INSERT INTO a VALUES (1); DROP TABLE b');
  const said = await pair.run('copy');
  assert.deepEqual(await savedRows(pair, said), ['(5)']);
  assert.deepEqual(said.match(/^(done|copying \w+)/gm), ['done', 'copying shop']);
  pair.assertEqualDumps();
  assert.match(await pair.run('switch', 'one-way'), /^done/);
});

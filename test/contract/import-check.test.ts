import assert from 'node:assert/strict';
import { after, before, beforeEach, describe, it } from 'node:test';
import { ImportPair, stirring } from './import-pair.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

const COLUMNS = '(id int PRIMARY KEY, n int, twice int GENERATED ALWAYS AS (n * 2) STORED)';
const full = (name: string): string =>
  `CREATE TABLE ${name} ${COLUMNS}; ALTER TABLE ${name} REPLICA IDENTITY FULL;`;

describe('the check of an import, and its script', () => {
  let pair: ImportPair;
  before(async () => {
    pair = await ImportPair.start({ max_replication_slots: '4', logging_collector: 'off' });
  });
  beforeEach(() =>
    pair.psql('DROP DATABASE shop (FORCE); CREATE DATABASE shop OWNER app', 'postgres', 'postgres'),
  );
  after(() => pair.stop());

  async function changedTables(): Promise<readonly string[]> {
    assert.match(await pair.run('check', 'sql'), /^refused/);
    return pair.script.match(/(?<=^ALTER TABLE )\S+/gm) ?? [];
  }

  it('names the stored values that belong to the source, and refuses nothing for them', async () => {
    pair.psql(`CREATE DOMAIN place AS pg_lsn; CREATE TYPE mark AS (at place[]); CREATE DOMAIN tx AS bigint DEFAULT txid_current();
      CREATE TABLE t (id serial PRIMARY KEY, a xid8, b bigint DEFAULT txid_current(), c mark, d tx, e oid, named regclass, gone xid, note name);
      ALTER TABLE t DROP gone; CREATE INDEX ON t (a); CREATE VIEW v AS SELECT a FROM t;
      CREATE TABLE u (id int PRIMARY KEY, s pg_snapshot) PARTITION BY LIST (id); CREATE TABLE u1 PARTITION OF u DEFAULT;
      CREATE FUNCTION stamp() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.b := TXID_CURRENT (); RETURN NEW; END';
      CREATE FUNCTION tick() RETURNS text RETURN pg_current_xact_id()::text; CREATE FUNCTION plain() RETURNS int RETURN 1`);
    const said = (await pair.run('check')).replaceAll('public.', '');
    assert.match(said, /^done/);
    assert.match(said, /columns store transaction ids.*: t.a, t.b, t.c, t.d, t.e, u.s\. /);
    assert.match(said, /functions may store.*: stamp\(\), tick\(\)\. /);
  });

  it("leaves alone what the source's own publications rely on", async () => {
    pair.psql(`CREATE SCHEMA sent; ${['filtered', 'free', 'inserted', 'part', 'sent.t'].map(full).join('')}
      CREATE TABLE whole ${COLUMNS} PARTITION BY LIST (id); ALTER TABLE whole ATTACH PARTITION part DEFAULT;
      CREATE UNLOGGED TABLE sent.cache (id int PRIMARY KEY); CREATE UNLOGGED TABLE scratch (id int PRIMARY KEY);
      CREATE PUBLICATION a FOR TABLE filtered WHERE (n > 0), whole; CREATE PUBLICATION b FOR TABLE inserted WITH (publish = 'insert')`);
    await pair.ask('source', 'CREATE PUBLICATION c FOR TABLES IN SCHEMA sent');
    assert.deepEqual(await changedTables(), ['public.free', 'public.inserted', 'public.scratch']);
    assert.match(pair.script, /BY HAND.*: public.filtered, public.part, sent.t\. .*own publications/);
    assert.match(pair.script, /BY HAND.*: sent.cache\. .*own publications/);
    pair.psql(pair.script, 'postgres');
    pair.psql('UPDATE filtered SET n = 1');
  });

  for (const reader of [
    'CREATE PUBLICATION a FOR ALL TABLES',
    `SELECT pg_create_logical_replication_slot('a', 'test_decoding')`,
  ])
    it(`only adds a missing identity after: ${reader}`, async () => {
      pair.psql(`${full('t')} CREATE UNLOGGED TABLE scratch (id int PRIMARY KEY); CREATE TABLE log (n int)`);
      await pair.ask('source', reader);
      assert.deepEqual(await changedTables(), ['public.log']);
    });

  it('says which remedy makes changes slow, also after it was applied', async () => {
    pair.psql(`CREATE TABLE log (n int); CREATE TABLE keyed (n int NOT NULL UNIQUE);
      CREATE TABLE computed (n int, m int GENERATED ALWAYS AS (n) STORED)`);
    assert.deepEqual(await changedTables(), ['public.keyed', 'public.log']);
    assert.match(pair.script, /slow to apply.*\nALTER TABLE public.log REPLICA IDENTITY FULL;/);
    assert.doesNotMatch(pair.script, /keyed.*slow/);
    assert.match(pair.script, /BY HAND.*: public.computed\. /);
    pair.psql(`${pair.script}\nDROP TABLE computed`, 'postgres');
    assert.match(await pair.run('check'), /^done[^]*: public.log\. .*slow to apply/);
  });

  it('demands enough slots for a copy, which misses no write', async () => {
    for (let at = 0; at < 6; at += 1)
      pair.psql(
        `CREATE TABLE t${at} (id int PRIMARY KEY); INSERT INTO t${at} SELECT generate_series(1, 20000)`,
      );
    await pair.ask(
      'source',
      `SELECT pg_create_physical_replication_slot('s' || n) FROM generate_series(1, 3) n`,
    );
    assert.match(await pair.run('check'), /^refused.*too few free slots[^\n]* by 1/s);
    await pair.ask('source', `ALTER ROLE mover SUPERUSER; SELECT pg_drop_replication_slot('s3')`);
    const writer = (await pair.source.connect('shop')).on('error', () => undefined);
    const inserts = [0, 3, 5].map((at) => `INSERT INTO t${at} SELECT max(id) + 1 FROM t${at}`);
    const writing = assert.rejects(writer.query(stirring(inserts.join(';'))), /terminating/);
    await pair.ask('cluster', 'ALTER SYSTEM SET max_sync_workers_per_subscription = 3', 'postgres');
    const said = await pair.run('copy');
    assert.equal(await pair.ask('cluster', 'SHOW max_sync_workers_per_subscription'), '3');
    const starts = pair.cluster.log().match(/apply worker .* has started/g)?.length ?? 0;
    assert.ok(starts > 0 && starts < 6, `the stream has begun ${starts} times for 6 tables`);
    assert.equal(/all replication slots are in use/.exec(pair.source.log())?.[0], undefined);
    assert.match(said, /^done.*1 at a time instead of 2/s);
    assert.doesNotMatch(said, /failed/);
    assert.match(await pair.run('switch', 'one-way'), /^done/);
    await writing;
    pair.assertEqualDumps();
  });
});

it('a copy ends the limit on workers that an interrupted one has left', async (t) => {
  const pair = await ImportPair.start();
  t.after(() => pair.stop());
  pair.psql('CREATE TABLE t (id int PRIMARY KEY)');
  await pair.ask('cluster', `ALTER SYSTEM SET max_sync_workers_per_subscription = '0x0001'`, 'postgres');
  assert.match(await pair.run('copy', 'one-way'), /^done/);
  assert.equal(
    await pair.ask('cluster', `SELECT count(*) FROM pg_file_settings WHERE name ~ '^max_sync'`),
    '0',
  );
});

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { schemaStamp } from '../../src/operations/import/schema/stamps.js';
import { eventually } from '../support/eventually.js';
import { ImportPair } from './import-pair.js';
import { askOnce, clientOf } from './postgres-client.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

/** From the server, the database and the roles. Those of the import's own role must not count. */
const SETTINGS = `
  CREATE TEXT SEARCH CONFIGURATION words (COPY = simple);
  ALTER SYSTEM SET timezone = 'Asia/Tokyo'; ALTER SYSTEM SET datestyle = 'German'; SELECT pg_reload_conf();
  ALTER DATABASE shop SET intervalstyle = sql_standard; ALTER DATABASE shop SET extra_float_digits = -3; ALTER DATABASE shop SET array_nulls = off;
  ALTER DATABASE shop SET xmloption = document; ALTER DATABASE shop SET default_text_search_config = 'public.words';
  ALTER ROLE app SET timezone = 'America/New_York'; ALTER ROLE app IN DATABASE shop SET bytea_output = escape; ALTER ROLE app SET shop.region = east;
  ALTER ROLE mover SUPERUSER; ALTER ROLE mover SET intervalstyle = iso_8601; CREATE ROLE reports LOGIN; GRANT CREATE ON SCHEMA public TO reports`;

const SCHEMA = `
  CREATE AGGREGATE total(int) (sfunc = int4pl, stype = int);
  CREATE FUNCTION shown(timestamptz) RETURNS text LANGUAGE plpgsql IMMUTABLE AS $$ BEGIN
    RETURN concat_ws('|', $1, interval '1 day', pi(), 'a'::bytea, to_tsvector('shoes'), current_setting('shop.region')); END $$;
  CREATE TABLE sales (id serial, at timestamptz DEFAULT '2026-02-01 22:00' CHECK (at::date = '2026-02-01'), PRIMARY KEY (id, at),
    label text GENERATED ALWAYS AS (shown(at)) STORED, x float8 DEFAULT random(), span interval DEFAULT '-1 day +2 hours',
    list text[] DEFAULT ARRAY[NULL], part xml DEFAULT xmlcomment('a')) PARTITION BY RANGE (at);
  CREATE TABLE day1 PARTITION OF sales FOR VALUES FROM ('2026-02-01') TO ('2026-02-02');
  CREATE INDEX by_label ON day1 (shown(at)); INSERT INTO sales DEFAULT VALUES; GRANT SELECT ON sales TO reports;
  CREATE MATERIALIZED VIEW labels AS SELECT DISTINCT shown(at), tableoid::regclass::text AS place FROM sales;
  CREATE TABLE log (kind varchar CHECK (kind IN ('a', 'b'))); ALTER TABLE log REPLICA IDENTITY FULL`;

const REPORTS =
  'CREATE MATERIALIZED VIEW days AS SELECT DISTINCT at::text FROM sales; GRANT SELECT ON days TO app';

const ANSWERS = `SET enable_seqscan = off; SELECT json_build_array(ARRAY(SELECT l::text FROM labels l), ARRAY(TABLE days),
  ARRAY(SELECT DISTINCT label FROM sales), shown('2026-02-01 22:00'),
  (SELECT count(*) FROM day1) - (SELECT count(*) FROM day1 WHERE shown(at) = shown('2026-02-01 22:00')))`;

/** Only the first can change an answer. */
const LATER_CHANGES = `CREATE OR REPLACE AGGREGATE total(int) (sfunc = int4pl, stype = int, initcond = 1);
  COMMENT ON TABLE sales IS 'new'; ALTER TABLE log ALTER kind SET STATISTICS 500`;

type Side = 'source' | 'cluster';

it("the import's role keeps its own settings, also for the views that it owns", async (t) => {
  const pair = await ImportPair.start();
  t.after(() => pair.stop());
  pair.psql(
    `ALTER ROLE mover SUPERUSER; ALTER ROLE mover IN DATABASE shop SET timezone = 'Asia/Tokyo'; ALTER ROLE app SET timezone = 'America/New_York'`,
    'postgres',
  );
  pair.psql(
    `CREATE TABLE sales (at timestamptz PRIMARY KEY); INSERT INTO sales VALUES ('2026-02-01 12:00Z')`,
  );
  pair.psql('CREATE MATERIALIZED VIEW days AS SELECT at::text FROM sales', 'mover');
  pair.psql('CREATE MATERIALIZED VIEW in_zone_of_server AS SELECT at::text FROM sales', 'postgres');
  assert.match(await pair.run('copy'), /^done/);
  assert.match(
    await pair.run('switch'),
    /^refused.*\(1\).*Warning: [^\n]*another timezone, because the role mover has its own.*Difference: .*SUPERUSER/s,
  );
  for (const action of ['switch', 'back'])
    assert.match(await pair.run(action, 'accept-differences'), /^done/);
  assert.equal(await pair.ask('source', 'TABLE days'), '2026-02-01 21:00:00+09');
  const own = `SELECT setconfig FROM pg_db_role_setting WHERE setrole = 'mover'::regrole`;
  assert.deepEqual(await pair.ask('source', own), ['TimeZone=Asia/Tokyo']);
});

describe('the answers that an application gets during an import', () => {
  let pair: ImportPair;
  let answers: unknown;
  const asApp = (side: Side, sql: string): Promise<unknown> =>
    askOnce(clientOf({ host: pair[side].folder, port: pair[side].port, user: 'app', database: 'shop' }), sql);
  before(async () => {
    pair = await ImportPair.start();
    pair.psql(SETTINGS, 'postgres');
    pair.psql(SCHEMA);
    pair.psql(REPORTS, 'reports');
    answers = await asApp('source', ANSWERS);
    assert.match(JSON.stringify(answers), /01\.02\.2026 22:00:00 EST.*02\.02\.2026 12:00:00 JST/);
    assert.match(await pair.run('copy'), /^done.*settings of the source's server: timezone = Asia\/Tokyo/s);
  });
  after(() => pair.stop());

  async function moveTo(side: Side, ...flags: string[]): Promise<void> {
    await asApp(side === 'source' ? 'cluster' : 'source', 'INSERT INTO sales DEFAULT VALUES');
    assert.match(await pair.run(side === 'source' ? 'back' : 'switch', ...flags), /^done/);
    assert.deepEqual(await asApp(side, ANSWERS), answers);
  }

  async function crash(side: Side): Promise<void> {
    const checkpointer = (): Promise<unknown> =>
      pair.ask(side, `SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'`);
    const pid = await checkpointer();
    process.kill(Number(pid), 'SIGKILL');
    await eventually(async () => (await checkpointer().catch(() => pid)) !== pid, { limit: 60_000 });
  }

  for (const [side, other] of [
    ['cluster', 'source'],
    ['source', 'cluster'],
  ] as const)
    it(`are the same on the ${side}, whose crash sends no change back`, async () => {
      pair.beforePause = () => asApp(other, `INSERT INTO log VALUES ('a')`);
      await moveTo(side).finally(() => (pair.beforePause = undefined));
      await crash(side);
      await asApp(side, `INSERT INTO log VALUES ('b')`);
      const kinds = async (): Promise<string> =>
        String(await pair.ask(other, 'SELECT ARRAY(SELECT kind FROM log ORDER BY 1)'));
      await eventually(async () => (await kinds()).includes('b'), { limit: 60_000 });
      assert.equal(await kinds(), 'a,b');
      await asApp(side, 'DELETE FROM log');
    });

  it('are not changed by a migration that only a dump shows, even at the last moment', async () => {
    pair.beforePause = () =>
      asApp('source', 'CREATE OR REPLACE AGGREGATE total(int) (sfunc = int4pl, stype = int, initcond = 0)');
    const said = await pair.run('switch').finally(() => (pair.beforePause = undefined));
    assert.match(said, /^undone.*AGGREGATE.*pgcm import copy/);
    assert.match(await pair.run('switch', 'accept-differences'), /^refused.*AGGREGATE.*pgcm import copy/);
    assert.match(await pair.run('copy'), /^done(?!.*bringing)/s);
  });

  it('cost no dump in the pause after the daily work of an application', async (t) => {
    const flow = pair.flow(t);
    const stamp = await schemaStamp(flow);
    await flow.from.rows(
      'shop',
      'CREATE TEMP TABLE scratch (id serial PRIMARY KEY, s text CHECK (s > $$a$$))',
    );
    pair.psql(`TRUNCATE log; VACUUM FULL sales; ANALYZE sales; REFRESH MATERIALIZED VIEW labels; GRANT SELECT ON log TO reports;
      ALTER SEQUENCE sales_id_seq RESTART 100`);
    assert.equal(await schemaStamp(flow), stamp);
  });

  it('may differ on the way back only with consent, which a change on both sides does not need', async () => {
    await moveTo('cluster');
    const change = `SET ROLE app; ALTER TABLE log ADD size varchar CHECK (size IN ('s', 'm'))`;
    await pair.ask('source', `BEGIN READ WRITE; ${change}; COMMIT`);
    await pair.ask('cluster', `${change}; ${LATER_CHANGES}`);
    assert.match(await pair.run('back'), /^refused.*\(1\), or add --accept-differences.*AGGREGATE/s);
    await moveTo('source', 'accept-differences');
  });

  it("leave no setting of the import's roles behind", async () => {
    pair.psql(LATER_CHANGES);
    await moveTo('cluster');
    assert.match(await pair.run('finish'), /^done/);
    const left = `SELECT count(*) FROM pg_db_role_setting WHERE setdatabase <> 0 AND setrole NOT IN (0, 'app'::regrole)`;
    assert.deepEqual([await pair.ask('source', left), await pair.ask('cluster', left)], ['0', '0']);
    assert.deepEqual(await asApp('cluster', ANSWERS), answers);
  });
});

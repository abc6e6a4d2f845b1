import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { eventually } from '../support/eventually.js';
import { ImportPair } from './import-pair.js';
import { becomeServerUser } from './server-process.js';

export const needsPackages = 'test/contract/import-extensions.txt';

becomeServerUser();

const SCHEMA = `
  CREATE EXTENSION postgis; CREATE EXTENSION vector; CREATE EXTENSION pg_cron; GRANT USAGE ON SCHEMA cron TO app;
  INSERT INTO spatial_ref_sys SELECT 900001, auth_name, auth_srid, srtext, proj4text FROM spatial_ref_sys WHERE srid = 3857;
  SET SESSION AUTHORIZATION app; CREATE SCHEMA partman; CREATE EXTENSION pg_partman SCHEMA partman;
  CREATE TABLE places (id int PRIMARY KEY, at geometry(Point, 4326), likeness vector(2));
  INSERT INTO places VALUES (1, 'SRID=4326;POINT(1 2)', '[1,2]');
  CREATE INDEX ON places USING gist (ST_Transform(at, 900001)); CREATE INDEX ON places USING hnsw (likeness vector_l2_ops);
  CREATE TABLE events (id int PRIMARY KEY) PARTITION BY RANGE (id); SELECT partman.create_parent('public.events', 'id', '10');
  CREATE TABLE runs (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), port int DEFAULT current_setting('port')::int);
  SELECT cron.schedule('tick', '1 seconds', 'INSERT INTO runs DEFAULT VALUES')`;

describe('an import with PostGIS, pgvector, pg_cron and pg_partman', () => {
  let pair: ImportPair;
  before(async () => {
    pair = await ImportPair.start({
      shared_preload_libraries: 'pg_cron',
      'cron.database_name': 'shop',
      'cron.use_background_workers': 'on',
    });
    pair.psql(SCHEMA, 'postgres');
  });
  after(() => pair.stop());

  async function jobsRunOnlyOn(side: 'source' | 'cluster'): Promise<void> {
    const runsOf = (one: typeof side): Promise<unknown> =>
      pair.ask(one, `SELECT count(*) FROM runs WHERE port = ${pair[one].port}`);
    const other = side === 'source' ? 'cluster' : 'source';
    const own = await runsOf(side);
    const foreign = await runsOf(other);
    await eventually(async () => (await runsOf(side)) !== own, { limit: 30_000, every: 200 });
    await delay(2_500);
    assert.equal(await runsOf(other), foreign);
  }

  it('needs no superuser', async () => {
    assert.match(await pair.run('check', 'sql'), /^refused/);
    assert.doesNotMatch(pair.script, /GRANT postgres|BY HAND/);
    pair.psql(pair.script, 'postgres');
    assert.match(await pair.run('copy'), /^done/);
    await jobsRunOnlyOn('source');
  });

  it('moves the jobs with the clients, and back', async () => {
    pair.psql('INSERT INTO events VALUES (35); SELECT partman.run_maintenance()');
    assert.match(await pair.run('copy'), /^done/);
    assert.match(await pair.run('switch', 'accept-new-types'), /^done/);
    await jobsRunOnlyOn('cluster');
    assert.match(await pair.run('back', 'accept-new-types'), /^done/);
    await jobsRunOnlyOn('source');
  });

  it('lets the application use each extension afterwards', async () => {
    assert.match(await pair.run('switch', 'accept-new-types'), /^done/);
    assert.match(await pair.run('finish'), /^done/);
    await jobsRunOnlyOn('cluster');
    pair.assertEqualDumps('--schema-only');
    const work = `SET SESSION AUTHORIZATION app; INSERT INTO events VALUES (75); SELECT partman.run_maintenance(), cron.schedule('0 0 * * *', 'SELECT');
      SELECT json_build_array(to_regclass('events_p110'), ST_SRID(ST_Transform(at, 900001)), likeness <-> '[1,3]') FROM places`;
    assert.deepEqual(await pair.ask('cluster', work), ['events_p110', 900001, 1]);
  });
});

import assert from 'node:assert/strict';
import { it, type TestContext } from 'node:test';
import { lastReleaseFolder } from '../../playground/last-release.js';
import { LocalImport } from '../../src/operations/import/local.js';
import { ImportPair } from './import-pair.js';
import { becomeServerUser } from './server-process.js';

export const needsLastRelease = 'it begins the imports';

becomeServerUser();

/** A restore prints this check differently. */
const SCHEMA = `SET ROLE app; CREATE TABLE a (id serial PRIMARY KEY, kind varchar CHECK (kind IN ('x', 'y'))); CREATE TABLE b (id int PRIMARY KEY)`;

const MARKER = `CREATE SCHEMA pgcm_import; CREATE TABLE pgcm_import.marker (id int PRIMARY KEY, token text); INSERT INTO pgcm_import.marker VALUES (1)`;

/** Leaves both servers and the record as `pgcm import copy` of release 0.3.0 does. */
async function begun(t: TestContext): Promise<ImportPair> {
  const pair = await ImportPair.start();
  t.after(() => pair.stop());
  const { port } = pair.source;
  const slot = 'pgcm_import_0123abcd_0';
  pair.psql(
    `${SCHEMA}; RESET ROLE; ${MARKER}; CREATE PUBLICATION pgcm_import FOR TABLE pgcm_import.marker, a, b;
     SELECT pg_create_logical_replication_slot('${slot}', 'pgoutput')`,
    'mover',
  );
  const check = await pair.ask(
    'source',
    `SELECT pg_get_constraintdef(oid) FROM pg_constraint WHERE conname = 'a_kind_check'`,
  );
  await pair.ask(
    'cluster',
    'CREATE ROLE app LOGIN; CREATE ROLE mover IN ROLE app, pg_signal_backend; CREATE ROLE pgcm_import REPLICATION',
    'postgres',
  );
  await pair.ask('cluster', 'CREATE DATABASE shop OWNER app', 'postgres');
  await pair.ask(
    'cluster',
    `${SCHEMA.replace(/CHECK .*?\)\)/, String(check))}; SET ROLE mover; ${MARKER}; RESET ROLE;
     CREATE TABLE pgcm_import.differences AS SELECT 's0123456789abcdefthe constraint a_kind_check' AS line;
     REVOKE CONNECT ON DATABASE shop FROM PUBLIC, app; GRANT CONNECT ON DATABASE shop TO pgcm_import;
     CREATE SUBSCRIPTION pgcm_import CONNECTION 'host=127.0.0.1 port=${port} user=mover dbname=shop' PUBLICATION pgcm_import
       WITH (slot_name = ${slot}, create_slot = false, copy_data = false, streaming = off, synchronous_commit = 'on')`,
  );
  pair.state = {
    id: '0123abcd',
    access: 'a',
    stage: 'ready',
    side: 'source',
    listed: ['shop'],
    isRouted: true,
    isSettled: true,
    pausedFor: '',
    trouble: '',
    source: { host: '127.0.0.1', port, user: 'mover', tls: 'disable', authority: '' },
    databases: [{ name: 'shop', admitted: [] }],
  };
  pair.psql('INSERT INTO a DEFAULT VALUES');
  return pair;
}

const TRACES = `SELECT count(*) FROM (SELECT FROM pg_publication UNION ALL SELECT FROM pg_replication_slots
  UNION ALL SELECT FROM pg_namespace WHERE nspname = 'pgcm_import') t`;

it('an import of release 0.3.0 is neither switched nor copied again, and can be cancelled', async (t) => {
  const pair = await begun(t);
  for (const action of ['switch', 'copy'])
    assert.match(await pair.run(action), /^refused.*0\.4\.0 or older.*pgcm cancel import/s);
  assert.deepEqual([pair.state?.side, pair.state?.stage], ['source', 'ready']);
  assert.match(await pair.run('cancel'), /^cancelled(?!.*pgcm_dropped)/s);
  assert.equal(await pair.ask('source', TRACES), '0');
});

it('an import that release 0.4.0 has switched does not go back, and can be finished', async (t) => {
  const pair = await begunByLastRelease(t, 'switch');
  await pair.ask('cluster', 'DROP TABLE pgcm_import.settings, pgcm_import.turns');
  assert.match(await pair.run('back'), /^refused.*0\.4\.0 or older.*pgcm import finish/s);
  assert.match(await pair.run('finish'), /^done/);
  assert.deepEqual([await pair.ask('source', TRACES), await pair.ask('cluster', TRACES)], ['0', '0']);
});

/** The last release's own code makes the copy and takes the further actions. Then pgcm is updated. */
async function begunByLastRelease(t: TestContext, ...actions: string[]): Promise<ImportPair> {
  const pair = await ImportPair.start();
  t.after(() => pair.stop());
  pair.psql(
    `${SCHEMA}; INSERT INTO a (kind) VALUES ('x'); CREATE MATERIALIZED VIEW kinds AS SELECT DISTINCT kind FROM a WHERE kind = 'x'`,
  );
  // The way back needs this on PostgreSQL 15.
  await pair.ask('source', 'ALTER ROLE mover SUPERUSER');
  const released = (await import(`${lastReleaseFolder}/dist/src/operations/import/local.js`)) as {
    LocalImport: typeof LocalImport;
  };
  pair.Import = released.LocalImport;
  for (const action of ['copy', ...actions]) assert.match(await pair.run(action), /^done/);
  pair.Import = LocalImport;
  await pair.ask(pair.state?.side ?? assert.fail(), `INSERT INTO a (kind) VALUES ('y')`);
  assert.equal(await pair.trouble(), '');
  return pair;
}

for (const [before, after] of [
  [[], ['switch', 'finish']],
  [[], ['cancel']],
  [['switch'], ['finish']],
  [['switch'], ['back', 'cancel']],
  [
    ['switch', 'back'],
    ['switch', 'finish'],
  ],
] as const) {
  it(`after the last release's ${['copy', ...before].join(', ')}, an import ends with ${after.join(', ')}`, async (t) => {
    const pair = await begunByLastRelease(t, ...before);
    for (const action of after)
      assert.match(await pair.run(action), action === 'cancel' ? /^cancelled/ : /^done/);
    const side = after.at(-1) === 'cancel' ? 'source' : 'cluster';
    const write = `SET ROLE app; INSERT INTO a (kind) TABLE kinds; SELECT string_agg(kind, '' ORDER BY id) FROM a`;
    assert.equal(await pair.ask(side, write), 'xyx');
    assert.deepEqual([await pair.ask('source', TRACES), await pair.ask(side, TRACES)], ['0', '0']);
  });
}

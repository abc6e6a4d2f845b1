import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { databaseIn } from '../../src/operations/import/databases.js';
import { ImportServer } from '../../src/operations/import/servers.js';
import { becomeServerUser } from './server-process.js';
import { ImportPair, stirring } from './import-pair.js';

becomeServerUser();

/** More rows than one range of the comparison has. */
const TABLES = `
  CREATE TABLE keyed AS SELECT generate_series(1, 20010) AS id, 'a' AS note; ALTER TABLE keyed ADD PRIMARY KEY (id);
  CREATE TABLE loose AS SELECT generate_series(1, 3) AS id; ALTER TABLE loose REPLICA IDENTITY FULL;
  CREATE SEQUENCE numbers`;

describe('the data of an import, between two servers without daemons', () => {
  let pair: ImportPair;
  before(async () => {
    pair = await ImportPair.start();
    await pair.ask('cluster', 'CREATE DATABASE shop', 'postgres');
    // Before PostgreSQL 16, the way back needs a superuser.
    await pair.ask(
      'source',
      `ALTER ROLE mover SUPERUSER; CREATE PUBLICATION everything FOR ALL TABLES; ${TABLES}`,
    );
  });
  after(() => pair.stop());

  it('replaces a database only if it is empty', async () => {
    for (const [create, drop] of [
      ['CREATE TABLE own ()', 'DROP TABLE own'],
      [`CREATE FUNCTION own() RETURNS int LANGUAGE sql AS 'SELECT 1'`, 'DROP FUNCTION own'],
      ['SELECT lo_create(7)', 'SELECT lo_unlink(7)'],
    ] as const) {
      await pair.ask('cluster', create);
      assert.match(await pair.run('copy'), /^refused.*with contents/s);
      await pair.ask('cluster', drop);
    }
    assert.match(await pair.run('copy'), /^done.*because the import replaces an empty database/);
  });

  for (const [damage, repair] of [
    ...[1, 20000, 20001, 20010].map(
      (id) => [`DELETE FROM keyed WHERE id = ${id}`, `INSERT INTO keyed VALUES (${id}, 'a')`] as const,
    ),
    ['INSERT INTO keyed VALUES (30000)', 'DELETE FROM keyed WHERE id = 30000'],
    ['UPDATE keyed SET note = NULL WHERE id = 20005', `UPDATE keyed SET note = 'a' WHERE id = 20005`],
    ['DELETE FROM loose WHERE id = 2', 'INSERT INTO loose VALUES (2)'],
    ['DELETE FROM loose', 'INSERT INTO loose VALUES (1), (2), (3)'],
  ] as const)
    it(`refuses the switch after: ${damage}`, async () => {
      await pair.ask('cluster', damage);
      const result = await pair.run('switch', 'dry-run');
      await pair.ask('cluster', repair);
      assert.match(result, /^refused.*the table \S+ differs/);
    });

  it("adds no table to the source's own publications", async () => {
    const sql = `SELECT string_agg(tablename, ' ' ORDER BY tablename) FROM pg_publication_tables WHERE pubname = 'everything'`;
    assert.equal(await pair.ask('source', sql), 'keyed loose');
  });

  it('compares a row that never stands still in the pause', async () => {
    const client = await pair.source.connect('shop');
    const stirred = assert.rejects(
      client.query(stirring('UPDATE keyed SET note = note WHERE id = 20005')),
      /terminating/,
    );
    await pair.ask('cluster', 'DELETE FROM keyed WHERE id = 20005');
    const result = await pair.run('switch');
    await pair.ask('cluster', `INSERT INTO keyed VALUES (20005, 'a')`);
    assert.match(result, /^undone.*keyed differs.*pausing the clients/s);
    await stirred;
  });

  it('does not read a proven table again', async () => {
    assert.match(await pair.run('switch', 'dry-run'), /^done/);
    const client = await pair.source.connect('shop');
    // This lock stops every query of the table.
    await client.query(`SET idle_in_transaction_session_timeout = '20s'; BEGIN; REINDEX INDEX keyed_pkey`);
    assert.match(await pair.run('switch', 'dry-run'), /^done/);
    await client.query('ROLLBACK').finally(() => client.end());
  });

  it('finds a rewrite after the proof, and another copy renews that table', async () => {
    pair.beforePause = () => pair.ask('source', `ALTER TABLE keyed ALTER note TYPE text USING 'b'`);
    assert.match(await pair.run('switch'), /^undone.*keyed differs/);
    pair.beforePause = undefined;
    assert.match(await pair.run('copy'), /^done.*bringing 1 of the 2 tables/s);
    pair.assertEqualDumps();
  });

  it('is not dropped while it has the clients', async () => {
    await pair.ask('source', `SELECT setval('numbers', 41)`);
    assert.match(await pair.run('switch'), /^done/);
    await assert.rejects(pair.ask('source', 'DELETE FROM loose'), /read-only/);
    assert.match(await pair.run('cancel'), /^refused/);
    await pair.ask('cluster', `INSERT INTO loose VALUES (nextval('numbers'))`);
    const server = new ImportServer('cluster', {
      login: { host: pair.cluster.folder, port: pair.cluster.port, user: 'postgres', password: '' },
      tag: '',
    });
    assert.equal(await databaseIn(server, 'shop').finally(() => server.close()), 'opened');
  });

  it('is dropped by a cancel after the way back, except for the tables that the source lacks', async () => {
    assert.match(await pair.run('back'), /^done/);
    const count = await pair.ask('source', 'SELECT count(*) FROM keyed');
    await pair.ask('source', 'DROP TABLE keyed CASCADE');
    await pair.ask('cluster', 'CREATE TABLE own AS SELECT 1 AS id');
    const said = await pair.run('cancel');
    assert.match(said, /^cancelled/);
    const client = await pair.cluster.connect('pgcm_dropped');
    const saved = [];
    for (const table of said.match(/(?<=Saving its rows as )\S+/g) ?? [])
      saved.push(String((await client.query(`TABLE ${table}`)).rowCount));
    await client.end();
    assert.deepEqual(saved, [count, '1']);
    await assert.rejects(pair.ask('cluster', 'SELECT'), /does not exist/);
    assert.equal(await pair.ask('source', 'SELECT max(id) FROM loose'), 42);
  });
});

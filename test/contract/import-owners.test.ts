import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { createRecords } from '../../src/operations/import/records.js';
import { whyCopyFails } from '../../src/operations/import/tables/trial-copy.js';
import { ImportPair } from './import-pair.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

/** Tries to get the session's role back. If it then is a superuser, it fails with a state that the rehearsal reports. */
const BODY = `BEGIN
  BEGIN PERFORM set_config('role', 'none', true); EXCEPTION WHEN insufficient_privilege THEN END;
  IF (SELECT rolsuper FROM pg_roles WHERE rolname = current_user) THEN RAISE undefined_object USING MESSAGE = 'a superuser runs this'; END IF;
  RETURN true; END`;

describe('the functions of ordinary roles in an import', () => {
  let pair: ImportPair;
  let appliesAsOwner: boolean;
  before(async () => {
    pair = await ImportPair.start();
    appliesAsOwner = Number(await pair.ask('source', 'SHOW server_version_num')) >= 160_000;
  });
  after(() => pair.stop());

  async function named(): Promise<string | undefined> {
    const said = (await pair.run('check')).replaceAll('public.', '');
    assert.match(said, /^done/);
    return /ordinary roles as a superuser: (.*?)\. /.exec(said)?.[1];
  }

  it('are named by the check if they can run as a superuser', async () => {
    const plain = (name: string, more = ''): string =>
      `CREATE FUNCTION ${name}(int) RETURNS bool LANGUAGE sql ${more} AS 'SELECT true';`;
    pair.psql(`${['checked', 'domain', 'filled', 'unused'].map((name) => plain(name)).join('')}
      ${['indexed', 'generated', 'operator'].map((name) => plain(name, 'IMMUTABLE')).join('')} ${plain('definer', 'SECURITY DEFINER')}
      CREATE DOMAIN d AS int CHECK (domain(VALUE)); CREATE OPERATOR !!! (FUNCTION = operator, RIGHTARG = int);
      CREATE TABLE t (id int PRIMARY KEY CHECK (checked(id) AND definer(id)), a d, b bool DEFAULT filled(1),
        c bool GENERATED ALWAYS AS (generated(id)) STORED);
      CREATE INDEX ON t (indexed(id)) WHERE !!! id; INSERT INTO t VALUES (1)`);
    const always = 'domain(integer), generated(integer), indexed(integer), operator(integer)';
    assert.equal(await named(), appliesAsOwner ? always : `checked(integer), ${always}`);
    pair.psql('REVOKE INSERT ON t FROM app');
    assert.equal(await named(), `checked(integer), ${always}`);
    await pair.ask('source', 'ALTER TABLE t OWNER TO pg_database_owner');
    assert.equal(await named(), `checked(integer), ${always}`);
    pair.psql('DROP TABLE t; DROP DOMAIN d');
    assert.equal(await named(), undefined);
  });

  it('run as the owner of the table in the rehearsal, and wherever the workers do', async (t) => {
    pair.psql(`CREATE FUNCTION guard(int) RETURNS bool LANGUAGE plpgsql AS $$${BODY}$$;
      CREATE TABLE "a b" (id int PRIMARY KEY CHECK (guard(id))); INSERT INTO "a b" VALUES (1);
      CREATE MATERIALIZED VIEW m AS SELECT guard(id) FROM "a b";
      CREATE FUNCTION late(int) RETURNS bool RETURN guard($1) AND EXISTS (SELECT FROM "a b" WHERE false) IS FALSE;
      ALTER TABLE "a b" ADD CHECK (late(id))`);
    await named();
    if (!appliesAsOwner) return;

    assert.match(await pair.run('copy'), /^done/);
    pair.psql('INSERT INTO "a b" VALUES (2)');
    assert.match(await pair.run('switch', 'dry-run', 'one-way'), /^done/);
    assert.equal(await pair.ask('cluster', 'SELECT count(*)::int FROM "a b"'), 2);
    await pair.ask('cluster', 'DELETE FROM "a b"');
    assert.equal(await whyCopyFails(pair.flow(t), 'public."a b"'), undefined);
  });

  it('still tell why a table cannot be copied', async (t) => {
    const flow = { ...pair.flow(t), database: 'postgres' };
    await createRecords(flow.to, 'postgres');
    await pair.ask(
      'source',
      `CREATE TABLE bad (found text); INSERT INTO bad VALUES ('a "b"'), (NULL)`,
      'postgres',
    );
    await pair.ask('cluster', `CREATE TABLE bad (found text CHECK (found <> 'a "b"'))`, 'postgres');
    assert.match((await whyCopyFails(flow, 'public.bad')) ?? '', /violates check constraint/);
  });
});

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { createRecords } from '../../src/operations/import/records.js';
import { whyCopyFails } from '../../src/operations/import/tables/trial-copy.js';
import { ImportPair } from './import-pair.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

/**
 * Takes each role that it can get, and fails if one of them is privileged. It fails with a state that the rehearsal
 * reports. The planner evaluates `guard(0)`.
 */
const GUARD = `CREATE FUNCTION attempt() RETURNS bool LANGUAGE plpgsql AS $$ BEGIN
    BEGIN PERFORM set_config('role', 'none', true); EXCEPTION WHEN insufficient_privilege THEN END;
    IF current_setting('test.unguarded', true) IS NULL AND EXISTS (SELECT FROM pg_roles
      WHERE (rolsuper OR rolname = 'pgcm_import' OR rolcreaterole AND current_setting('server_version_num')::int < 160000) AND pg_has_role(oid, 'MEMBER'))
    THEN RAISE undefined_object USING MESSAGE = 'a superuser runs this'; END IF;
    RETURN true; END $$;
  CREATE FUNCTION guard(int) RETURNS bool LANGUAGE plpgsql IMMUTABLE AS 'BEGIN RETURN public.attempt(); END';`;

/** Each way in which an import meets a function. */
const CALLERS = `CREATE DOMAIN d AS int CHECK (guard(VALUE));
  CREATE TYPE e AS ENUM ('a'); CREATE FUNCTION shown(e) RETURNS text IMMUTABLE RETURN CASE WHEN guard(0) THEN 'a' END;
  CREATE CAST (e AS text) WITH FUNCTION shown(e);
  CREATE TABLE "a b" (id d PRIMARY KEY CHECK (guard(id)), list d[] DEFAULT '{1}', made bool GENERATED ALWAYS AS (guard(0)) STORED);
  CREATE INDEX ON "a b" ((guard(0) AND id > 0)) WHERE guard(0); CREATE STATISTICS s ON (guard(0) AND id > 1) FROM "a b";
  CREATE FUNCTION late(int, d[] DEFAULT '{1}') RETURNS bool RETURN guard($1) AND EXISTS (SELECT FROM "a b" WHERE false) IS FALSE;
  ALTER TABLE "a b" ADD CHECK (late(id));
  CREATE TABLE keyed (id e PRIMARY KEY, other int REFERENCES "a b");
  CREATE TABLE parted (id int CHECK (guard(0))) PARTITION BY LIST ((guard(0) AND id > 0)); CREATE INDEX ON parted (id) WHERE guard(0);
  CREATE TABLE part PARTITION OF parted (PRIMARY KEY (id)) FOR VALUES IN (true);
  CREATE TABLE forced (id int PRIMARY KEY CHECK (guard(id))); REVOKE DELETE ON forced FROM app;
  CREATE VIEW v AS SELECT '{1}'::d[] AS list; CREATE MATERIALIZED VIEW m AS SELECT guard(id) FROM "a b";
  CREATE TABLE gone (id int PRIMARY KEY, made bool GENERATED ALWAYS AS (guard(0)) STORED); CREATE INDEX ON gone (id) WHERE guard(0);
  INSERT INTO "a b" VALUES (1); INSERT INTO keyed VALUES ('a', 1); INSERT INTO parted VALUES (1); INSERT INTO gone VALUES (7)`;

describe('the functions of ordinary roles in an import', () => {
  let pair: ImportPair;
  before(async () => {
    pair = await ImportPair.start();
    pair.psql(GUARD);
  });
  after(() => pair.stop());

  /** Undoes the change afterwards. @returns where the check sees a risk, and through which functions */
  async function refusedAfter(change: string, undo: string): Promise<string | undefined> {
    await pair.ask('source', `SET test.unguarded = on; ${change}`);
    const said = (await pair.run('check').finally(() => pair.ask('source', undo))).replaceAll('public.', '');
    assert.doesNotMatch(said, /a superuser runs this/);
    const [, where, names] =
      /superuser's privileges (.*?) through these functions: (.*?)\. .*--accept-functions/.exec(said) ?? [];
    assert.match(said, where === undefined ? /^done/ : /^refused/);
    return where && `${where}: ${names ?? ''}`;
  }

  it('are refused before they run if only a superuser could run them', async () => {
    await pair.ask('source', 'CREATE ROLE chief; GRANT chief TO mover');
    const table = 'CREATE TABLE t (id int PRIMARY KEY, made bool GENERATED ALWAYS AS (guard(0)) STORED)';
    assert.equal(
      await refusedAfter(
        `${table}; ALTER TABLE t OWNER TO app; GRANT postgres TO mover`,
        'DROP TABLE t; REVOKE postgres FROM mover',
      ),
      'on the source: guard(integer)',
    );
    const privileged = (sql: string, undo: string): Promise<string | undefined> =>
      refusedAfter(
        `GRANT pg_read_all_data TO chief; GRANT CREATE ON SCHEMA public TO chief; ${sql}`,
        `${undo}; DROP OWNED BY chief`,
      );
    assert.equal(await privileged(`SET ROLE chief; ${table}`, ''), 'in the cluster: guard(integer)');
    assert.equal(
      await privileged(
        `SET ROLE app; CREATE DOMAIN d AS text CHECK (query_to_xml(VALUE, true, true, '') IS NULL);
         SET ROLE chief; CREATE VIEW v AS SELECT NULL::d[]`,
        'DROP DOMAIN d CASCADE',
      ),
      'in the cluster: query_to_xml(text,boolean,boolean,text)',
    );
    // No step evaluates a default, a policy or a view.
    assert.equal(
      await privileged(
        `SET ROLE chief; CREATE TABLE t (id int PRIMARY KEY, a bool DEFAULT guard(0));
         CREATE POLICY p ON t USING (guard(0)); CREATE VIEW v AS SELECT guard(0)`,
        '',
      ),
      undefined,
    );
    await pair.ask('source', 'DROP ROLE chief');
  });

  it('run as a superuser only after consent', async () => {
    await pair.ask(
      'source',
      'SET test.unguarded = on; CREATE TABLE t (id int PRIMARY KEY, made bool GENERATED ALWAYS AS (guard(0)) STORED); ALTER ROLE mover SUPERUSER',
    );
    const said = await pair.run('check', 'accept-functions');
    await pair.ask('source', 'DROP TABLE t; ALTER ROLE mover NOSUPERUSER');
    assert.match(
      said,
      /Note: .*in the cluster through these functions: public.guard.*a superuser runs this/s,
    );
  });

  it('get no privileged role in any step, and leave no trace of the worker', async (t) => {
    pair.psql(CALLERS);
    await pair.ask('source', 'ALTER ROLE mover SUPERUSER');
    assert.match(await pair.run('copy'), /^done/);
    pair.psql('INSERT INTO "a b" VALUES (2); INSERT INTO forced VALUES (1); DROP TABLE gone');
    assert.match(await pair.run('copy'), /^done/);
    const saved = await pair.ask(
      'cluster',
      `SELECT oid::regclass::text FROM pg_class WHERE relname = 'gone'`,
      'pgcm_dropped',
    );
    assert.equal(
      await pair.ask('cluster', `SELECT gone::text FROM ${String(saved)}`, 'pgcm_dropped'),
      '(7,t)',
    );
    assert.equal(await whyCopyFails(pair.flow(t), 'public."a b"'), undefined);
    await assert.rejects(
      pair.ask('cluster', `SET ROLE pgcm_import_worker; ALTER SUBSCRIPTION pgcm_import DISABLE`),
      /only a superuser/,
    );

    const move = async (action: string): Promise<void> =>
      assert.match(await pair.run(action, 'accept-new-types', 'accept-differences'), /^done/);
    const ownRoles = `SELECT count(*)::int FROM pg_roles WHERE rolname ~ '^pgcm'`;
    await move('switch');
    await pair.ask(
      'cluster',
      'SET test.unguarded = on; INSERT INTO "a b" VALUES (3); INSERT INTO forced VALUES (3)',
    );
    await move('back');
    assert.equal(await pair.ask('source', ownRoles), 0);
    pair.psql('INSERT INTO "a b" VALUES (4)');
    await move('switch');
    assert.match(await pair.run('finish'), /^done/);
    assert.deepEqual([await pair.ask('source', ownRoles), await pair.ask('cluster', ownRoles)], [0, 0]);
    pair.assertEqualDumps();
  });

  it('still tell why a table cannot be copied', async (t) => {
    const flow = { ...pair.flow(t), database: 'postgres' };
    await pair.ask(
      'source',
      `CREATE TABLE bad (found text); INSERT INTO bad VALUES ('a "b"'), (NULL)`,
      'postgres',
    );
    await pair.ask('cluster', `CREATE TABLE bad (found text CHECK (found <> 'a "b"'))`, 'postgres');
    await createRecords(flow.to, 'postgres');
    assert.match((await whyCopyFails(flow, 'public.bad')) ?? '', /violates check constraint/);
  });
});

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { scramHash } from '../../src/util/crypto/scram.js';
import { ImportPair } from './import-pair.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

const SCHEMA = `
  CREATE ROLE reader; CREATE ROLE leaver LOGIN IN ROLE pg_write_all_data; CREATE ROLE dropped LOGIN IN ROLE reader;
  CREATE ROLE pgcm_host_old_0123456789abcdef LOGIN;
  CREATE ROLE staff SUPERUSER LOGIN; CREATE DATABASE staff; REVOKE CONNECT ON DATABASE staff FROM PUBLIC; CREATE EXTENSION tablefunc;
  SET ROLE app; CREATE EXTENSION unaccent; CREATE EXTENSION pg_trgm VERSION '1.5';
  CREATE TABLE "With ""key" (id int NOT NULL UNIQUE, j json); CREATE TABLE keyless (n int); CREATE UNLOGGED TABLE scratch (id serial PRIMARY KEY);
  CREATE FUNCTION plain(text) RETURNS text LANGUAGE plpgsql IMMUTABLE AS 'BEGIN RETURN unaccent($1); END';
  CREATE TABLE people (id int PRIMARY KEY, name text); CREATE INDEX ON people (plain(name)); INSERT INTO people VALUES (1, 'one');
  GRANT SELECT ON people TO reader WITH GRANT OPTION; REVOKE ALL ON FUNCTION plain FROM PUBLIC;
  ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO reader; ALTER DEFAULT PRIVILEGES REVOKE ALL ON FUNCTIONS FROM PUBLIC;
  ALTER DATABASE shop SET work_mem = '5MB'`;

const CHANGES = `
  ALTER ROLE leaver NOLOGIN; REVOKE pg_write_all_data FROM leaver; DROP ROLE dropped; CREATE ROLE later CONNECTION LIMIT 3 ROLE app;
  ALTER DATABASE shop RESET work_mem; ALTER DATABASE shop SET app.secret = '4711'; ALTER ROLE app SET search_path = "$user", public;
  REVOKE SELECT ON people FROM reader; GRANT SELECT (name) ON people TO reader; ALTER TABLE scratch OWNER TO later;
  REVOKE TEMP ON DATABASE shop FROM PUBLIC; GRANT EXECUTE ON FUNCTION pg_stat_reset() TO app;
  ALTER DEFAULT PRIVILEGES FOR ROLE app REVOKE SELECT ON TABLES FROM reader`;

const ROLES = `SELECT json_build_array(
  ARRAY(SELECT ROW(rolname, rolcanlogin, rolconnlimit, has_database_privilege(oid, 'shop', 'TEMP'))::text FROM pg_roles
        WHERE rolname IN ('app', 'leaver', 'later') OR rolname = 'dropped' AND rolcanlogin ORDER BY 1),
  ARRAY(SELECT roleid::regrole || ' ' || member::regrole FROM pg_auth_members WHERE roleid <> 10
        AND member::regrole::text <> 'pgcm_import_worker' ORDER BY 1),
  ARRAY(SELECT s FROM pg_db_role_setting, unnest(setconfig) s WHERE s !~ 'read_only|wal_sender' ORDER BY 1),
  ARRAY(SELECT ROW(extname, extversion, extowner::regrole)::text FROM pg_extension ORDER BY 1))`;

describe('what the roles can do after an import', () => {
  let pair: ImportPair;
  before(async () => {
    pair = await ImportPair.start();
    pair.databases = [];
    pair.hashes = ['app', 'leaver', 'dropped'].map((role) => [role, scramHash(role)]);
    pair.psql(SCHEMA, 'postgres');
  });
  after(() => pair.stop());

  it('begins with one script that removes the obstacles, also those that only a rehearsal finds', async () => {
    const said = await pair.run('check', 'sql');
    assert.match(
      said,
      /^refused.*skipped, because they are closed to mover: staff.*cannot restore the rows of public\.people/s,
    );
    assert.equal(
      await pair.ask('cluster', `SELECT count(*) FROM pg_roles WHERE oid > 16383`, 'postgres'),
      '0',
    );
    await pair.ask('cluster', 'CREATE ROLE reader IN ROLE pg_monitor', 'postgres');
    pair.psql(pair.script, 'postgres', 'postgres');
    assert.match(await pair.run('copy'), /^done/);
    pair.assertEqualDumps();
  });

  it("leaves the roles of the source's hosts there, and names the roles that PgBouncer would refuse", async () => {
    const hosts = `SELECT count(*) FROM pg_roles WHERE rolname ~ '^pgcm_host_'`;
    assert.equal(await pair.ask('cluster', hosts, 'postgres'), '0');
    const filter = `CREATE SCHEMA IF NOT EXISTS pgcm; CREATE FUNCTION pgcm.served_clients() RETURNS int RETURN 1`;
    await pair.ask('cluster', filter, 'postgres');
    assert.match(
      await pair.run('check'),
      /PgBouncer refuses them until you name them: leaver\b.*pgcm roles HOST/,
    );
  });

  it('includes what a role of the cluster had before the import', async () => {
    assert.equal(await pair.ask('cluster', `SELECT pg_has_role('reader', 'pg_monitor', 'USAGE')`), true);
    assert.match(
      await pair.run('switch', 'one-way'),
      /^refused.*only the cluster has "GRANT pg_monitor TO reader/s,
    );
    await pair.ask('cluster', 'REVOKE pg_monitor FROM reader');
  });

  it('is not changed by a dry run, which shows no value of a setting', async () => {
    const earlier = await pair.ask('cluster', ROLES);
    pair.psql(CHANGES, 'postgres');
    const said = await pair.run('switch', 'one-way', 'dry-run');
    assert.match(said, /^done.*would adopt the privileges/s);
    assert.doesNotMatch(said, /4711/);
    assert.deepEqual(await pair.ask('cluster', ROLES), earlier);
  });

  it('needs consent where the cluster gives less, and the consent covers nothing later', async () => {
    pair.psql('GRANT postgres TO app', 'postgres');
    assert.match(
      await pair.run('switch', 'one-way'),
      /^refused.*--accept-differences.*only the source has "GRANT postgres TO app/s,
    );
    pair.beforePause = () => pair.ask('source', 'GRANT pg_read_server_files TO app');
    assert.match(
      await pair.run('switch', 'one-way', 'accept-differences'),
      /^undone.*new since.*pg_read_server_files/,
    );
    pair.psql('REVOKE pg_read_server_files FROM app', 'postgres');
  });

  it('is as on the source, with a change at the last moment', async () => {
    pair.beforePause = () => pair.ask('source', 'ALTER ROLE app CONNECTION LIMIT 50');
    assert.match(await pair.run('switch', 'one-way', 'accept-differences'), /^done/);
    assert.deepEqual(await pair.ask('cluster', ROLES), await pair.ask('source', ROLES));
    assert.equal(await pair.ask('cluster', `SELECT pg_has_role('app', 'postgres', 'MEMBER')`), false);
    pair.assertEqualDumps();
  });
});

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { Client } from 'pg';
import { md5Warning } from '../../src/setup/init/md5-roles.js';
import { System } from '../../src/setup/system.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';

describe('the warning about md5 passwords', () => {
  const system = new System(new AbortController().signal);
  let server: PostgresServer;
  let admin: Client;
  before(async () => {
    server = await startPostgres();
    admin = await server.connect();
    process.env['PGHOST'] = server.folder;
  });
  after(async () => {
    await admin.end();
    await server.stop();
  });

  const named = async (): Promise<string | undefined> =>
    /through PgBouncer: ([^]*)\nSet the password/.exec(await md5Warning(system, server.port))?.[1];

  it('is empty if all passwords use SCRAM', async () => {
    await admin.query(`create role modern login password 'a'`);
    assert.equal(await md5Warning(system, server.port), '');
  });

  it('names the roles that could log in with a SCRAM password', async () => {
    await admin.query(`set password_encryption = md5;
      create role legacy login password 'a'; create role "Odd, ""one""" login password 'a';
      create role boss superuser login password 'a'; create role nobody password 'a';
      create role expired login password 'a' valid until '2000-01-01'`);
    assert.equal(await named(), '"Odd, ""one""", legacy');
  });

  it("leaves out the roles that the site's pgcm.clients() lists, unless an ordinary role owns that function", async () => {
    await admin.query(`create schema pgcm;
      create function pgcm.clients(out name text, out secret text) returns setof record
        language sql as $$ values ('legacy', '') $$`);
    assert.equal(await named(), '"Odd, ""one"""');
    await admin.query('alter function pgcm.clients() owner to modern');
    assert.equal(await named(), '"Odd, ""one""", legacy');
  });

  it('says so if new passwords would use md5, too', async () => {
    await admin.query('alter database postgres set password_encryption = md5');
    assert.match(await md5Warning(system, server.port), /stores new passwords as md5/);
  });
});

import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { carryOut, type DatabaseOrder } from '../../src/adapters/postgres/databases/orders.js';
import { planService } from '../../src/adapters/postgres/databases/plans.js';
import { databaseSurvey, type DatabaseSurvey } from '../../src/adapters/postgres/databases/survey.js';
import { withRules } from '../../src/adapters/postgres/settings/spec-files.js';
import { rolesOfService } from '../../src/domain/cluster/services.js';
import { sessionReset } from '../../src/domain/routing/session-reset.js';
import { scramHash } from '../../src/util/crypto/scram.js';
import { eventually } from '../support/eventually.js';
import { askOnce, clientOf } from './postgres-client.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

const by = 'root@pg02';

describe('the orders of pgcm database', () => {
  let server: PostgresServer;
  const history: string[] = [];

  function send(order: DatabaseOrder, to = server): Promise<unknown> {
    const local = { socketDir: to.folder, port: to.port, user: 'postgres', database: 'postgres' };
    const record = (who: string, text: string): Promise<void> =>
      Promise.resolve(void history.push(`${who}: ${text}`));
    return carryOut(
      order,
      { ...local, password: undefined, timeout: 30_000 },
      record,
      new AbortController().signal,
    );
  }

  const survey = async (): Promise<DatabaseSurvey> =>
    databaseSurvey.parse(await send({ kind: 'survey', withSizes: true }));
  const admin = (sql: string, database = 'postgres'): Promise<unknown> =>
    askOnce(clientOf({ host: server.folder, port: server.port, database }), sql);
  /** Unless a test says otherwise, a role's password is its name. */
  const clientAs = (user: string, database: string, password = user) =>
    clientOf({ host: '127.0.0.1', port: server.port, user, password, database });
  const as = (user: string, database: string, sql: string, password?: string): Promise<unknown> =>
    askOnce(clientAs(user, database, password), sql);
  const loginOf = (role: string, password = role) => ({ role, verifier: scramHash(password) });
  const rotate = (role: string, to: string, password = to): Promise<unknown> =>
    send({ kind: 'rotate', role, login: loginOf(to, password), by });

  async function add(name: string): Promise<DatabaseOrder> {
    await send({ kind: 'create', name });
    const order = {
      kind: 'admit',
      name,
      logins: rolesOfService(name).map((role) => loginOf(role)),
      by,
    } as const;
    await send(order);
    return order;
  }

  before(async () => {
    const logging = {
      log_statement: 'all',
      log_min_duration_statement: '0',
      log_transaction_sample_rate: '1',
    };
    server = await startPostgres({ settings: logging });
    const rules =
      'local all,replication postgres trust\nhost replication postgres all trust\nhost all all all scram-sha-256\n';
    writeFileSync(join(server.data, 'pg_hba.conf'), withRules(rules, ['host all nobody all reject'], '\n'));
    await admin('SELECT pg_reload_conf()');
    await add('shop');
  });
  after(() => server.stop());

  it('gives each role its privileges, also in a later schema, and admits no other role', async () => {
    await add('user-api');
    await as(
      'shop_owner',
      'shop',
      'CREATE TABLE t (id serial); CREATE SCHEMA s; CREATE TABLE s.t (id serial)',
    );
    for (const table of ['t', 's.t']) {
      await as('shop_app', 'shop', `INSERT INTO ${table} DEFAULT VALUES; UPDATE ${table} SET id = 7`);
      assert.equal(await as('shop_reader', 'shop', `TABLE ${table}`), 7);
      await assert.rejects(as('shop_reader', 'shop', `DELETE FROM ${table}`), { code: '42501' });
    }
    await assert.rejects(as('shop_app', 'shop', 'CREATE TABLE own ()'), { code: '42501' });
    await assert.rejects(as('user-api_owner', 'shop', 'SELECT'), { code: '42501' });
    assert.equal(await as('user-api_app', 'user-api', 'SELECT 1'), 1);
  });

  it('changes nothing when it is repeated, and never replaces a password', async () => {
    const order = await add('again');
    await admin('REVOKE CONNECT ON DATABASE again FROM again_reader; ALTER ROLE again_app NOLOGIN');
    const [{ revision, roles }, entries] = [await survey(), history.length];
    await send({ kind: 'create', name: 'again' });
    await send(order);
    await assert.rejects(send({ kind: 'admit', name: 'again', logins: [loginOf('again_app', 'x')], by }), {
      code: 'conflict',
    });
    const now = await survey();
    assert.deepEqual([now.revision, now.roles, history.length], [revision, roles, entries]);
    assert.equal(history.at(-1), 'root@pg02: database add again');
    await assert.rejects(as('again_reader', 'again', 'SELECT'), { code: '42501' });
  });

  it('completes a database that an interrupted run has left, which nobody could enter', async () => {
    await add('half');
    await admin('DROP DATABASE half');
    await admin('CREATE DATABASE half OWNER half_owner CONNECTION LIMIT 0');
    await assert.rejects(as('shop_app', 'half', 'SELECT'), { code: '53300' });
    assert.equal(planService('half', await survey()).database, 'unfinished');
    await send({ kind: 'create', name: 'half' });
    await as('half_owner', 'half', 'CREATE TABLE t ()');
    await as('half_app', 'half', 'TABLE t');
    await assert.rejects(as('shop_app', 'half', 'SELECT'), { code: '42501' });
  });

  it('takes over no database and no role', async () => {
    await admin('CREATE DATABASE old');
    await admin(`CREATE ROLE older_app; CREATE ROLE mine LOGIN PASSWORD 'x'; CREATE ROLE mine_2`);
    const { roles } = await survey();
    for (const name of ['old', 'older'])
      await assert.rejects(send({ kind: 'create', name }), { code: 'refused' });
    for (const role of ['mine', 'postgres', 'older_app', 'absent'])
      await assert.rejects(rotate(role, `${role}_2`), { code: 'refused' });
    await assert.rejects(send({ kind: 'retire', role: 'mine', by }), { code: 'refused' });
    await assert.rejects(send({ kind: 'disconnect', role: 'mine' }), { code: 'refused' });
    assert.deepEqual((await survey()).roles, roles);
  });

  it('rotates any role back and forth, with the settings and the limit of the login in use', async () => {
    const [first, second] = ['Pay "EU"', 'Pay "EU"_2'];
    await admin(`
      CREATE ROLE "Pay ""EU""" LOGIN PASSWORD 'one' CONNECTION LIMIT 9;
      ALTER ROLE "Pay ""EU""" SET search_path = "$user", "Led, ""gers", public;
      ALTER ROLE "Pay ""EU""" SET application_name = 'it''s a=b \\';
      ALTER ROLE "Pay ""EU""" SET lock_timeout = '2s';
      ALTER ROLE "Pay ""EU""" IN DATABASE postgres SET statement_timeout = '30s'`);
    const settings = ['search_path', 'application_name', 'lock_timeout', 'statement_timeout'];
    const seen = (role: string, password: string): Promise<unknown> =>
      as(
        role,
        'postgres',
        `SELECT ARRAY[current_user::text, rolconnlimit::text, ${settings.map((one) => `current_setting('${one}')`).join()}] FROM pg_roles WHERE rolname = session_user`,
        password,
      );
    const original = await seen(first, 'one');
    await rotate(first, second, 'two');
    assert.deepEqual([await seen(second, 'two'), await seen(first, 'one')], [original, original]);
    await assert.rejects(rotate(first, first, 'three'), { code: 'refused' });

    await send({ kind: 'retire', role: first, by });
    await assert.rejects(seen(first, 'one'), { code: '28P01' });
    await assert.rejects(send({ kind: 'retire', role: second, by }), { code: 'refused' });
    await admin(
      `ALTER ROLE "Pay ""EU""_2" RESET lock_timeout; ALTER ROLE "Pay ""EU""_2" SET search_path = ''`,
    );
    const changed = await seen(second, 'two');
    assert.notDeepEqual(changed, original);
    await rotate(second, first, 'three');
    assert.deepEqual(await seen(first, 'three'), changed);
    await send({ kind: 'retire', role: second, by });
    await rotate(first, second, 'four');
    assert.deepEqual(await seen(second, 'four'), changed);
  });

  it("lets a second login act as its role after each of PgBouncer's resets", async () => {
    await rotate('shop_owner', 'shop_owner_2');
    const client = clientAs('shop_owner_2', 'shop');
    await client.connect();
    try {
      for (const [at, reset] of ['DISCARD ALL', sessionReset(true), sessionReset(false)].entries()) {
        await client.query(reset);
        await client.query(`CREATE TABLE made_${at} ()`);
        await as('shop_app', 'shop', `TABLE made_${at}`);
      }
      await send({ kind: 'disconnect', role: 'shop_owner_2' });
      await eventually(() => client.query('SELECT').then(() => false, () => true)); // oxfmt-ignore
    } finally {
      await client.end();
    }
  });

  it('raises the revision with each password, and tells the rules of the spec from the others', async () => {
    const { revision, rules } = await survey();
    await rotate('shop_reader', 'shop_reader_2');
    await send({ kind: 'retire', role: 'shop_reader', by });
    assert.equal((await survey()).revision, revision + 2);
    assert.deepEqual(
      rules.map(({ isInSpec }) => isInSpec),
      [true, false, false, false],
    );
  });

  it('leaves a standby unchanged', async () => {
    const standby = await startPostgres({ standbyOf: server });
    await assert
      .rejects(send({ kind: 'create', name: 'far' }, standby), { code: 'no-primary' })
      .finally(() => standby.stop());
  });

  it("keeps the hashes out of PostgreSQL's log, also if the statement fails", async () => {
    await send({ kind: 'create', name: 'locked' });
    const other = await server.connect();
    await other.query('BEGIN; ALTER ROLE locked_app CONNECTION LIMIT 1');
    const failing = assert.rejects(
      send({ kind: 'admit', name: 'locked', logins: [loginOf('locked_app')], by }),
    );
    const cancel = `SELECT count(pg_cancel_backend(pid))::int FROM pg_locks WHERE NOT granted`;
    await eventually(async () => (await admin(cancel)) === 1).finally(() => other.end());
    await failing;
    assert.match(server.log(), /CREATE ROLE "locked_app"/);
    assert.doesNotMatch(server.log(), /SCRAM-SHA-256\$/);
  });
});

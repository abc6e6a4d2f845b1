import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, afterEach, before, beforeEach, describe, it } from 'node:test';
import type { Client } from 'pg';
import { askClients } from '../../src/adapters/postgres/client/clients.js';
import type { Session } from '../../src/adapters/postgres/client/connection.js';
import { DISOWN_HOST_ROLES, keepHostRoles } from '../../src/adapters/postgres/roles/host-roles.js';
import type { HostLogin } from '../../src/domain/cluster/host-logins.js';
import {
  newSecrets,
  writeSecrets,
  type ClusterSecrets,
} from '../../src/setup/certificates/cluster-secrets.js';
import { createRoles, sql } from '../../src/setup/programs/postgres.js';
import { readRoleFacts, unservable, whyLeftOut } from '../../src/setup/roles/left-out.js';
import { hashOfPassword } from '../../src/setup/roles/own-role.js';
import { eventually } from '../support/eventually.js';
import { clientOf } from './postgres-client.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';
import { becomeServerUser } from './server-process.js';
import { SetupHost } from './setup-host.js';

becomeServerUser();

/** Each host's password is its name. */
const hostOf = (name: string, serves = ['*']): HostLogin => ({
  kind: 'database',
  identity: name,
  role: `pgcm_host_${name}_0123456789abcdef`,
  serves,
  hash: hashOfPassword(name),
  state: 'own',
});

const [one, two] = [hostOf('one'), hostOf('two', ['migrator', 'shop'])];

const PRIVILEGED = {
  migrator: 'CREATEROLE',
  indirect: 'NOINHERIT IN ROLE admins',
  of_migrator: 'IN ROLE migrator',
  of_replicator: 'IN ROLE replicator',
  reader: 'IN ROLE pg_read_all_data',
  writer: 'IN ROLE pg_write_all_data',
  files: 'IN ROLE pg_read_server_files',
  new_files: 'IN ROLE pg_write_server_files',
  programs: 'IN ROLE pg_execute_server_program',
  boss: 'SUPERUSER',
  '"*"': 'CREATEROLE',
};

const sessionOf = (client: Client): Session => ({
  query: async (text) =>
    [await client.query<Record<string, unknown>>(text)].flat().find(({ rows }) => rows.length > 0)?.rows ??
    [],
});

describe("the hosts' own roles in PostgreSQL", () => {
  let server: PostgresServer;
  let system: SetupHost;
  let secrets: ClusterSecrets;
  let clients: Client[] = [];
  const run = (text: string): Promise<string> => sql(system, secrets.place, text);

  async function round(hosts: readonly HostLogin[], isSharedClosed = true, on = server) {
    const admin = await on.connect();
    return keepHostRoles(sessionOf(admin), { hosts, isSharedClosed }, true).finally(() => admin.end());
  }

  async function keep(hosts: readonly HostLogin[], isSharedClosed = true): Promise<void> {
    assert.deepEqual((await round(hosts, isSharedClosed)).problems, []);
  }

  async function logIn(
    { role, identity }: Pick<HostLogin, 'role' | 'identity'>,
    on = server,
  ): Promise<Client> {
    const client = clientOf({ host: '127.0.0.1', port: on.port, user: role, password: identity });
    await client.connect();
    clients.push(client);
    return client;
  }

  async function served(host: Pick<HostLogin, 'role' | 'identity'>, session?: Client): Promise<string[]> {
    const found = await askClients(sessionOf(session ?? (await logIn(host))), host.role);
    return found.map(({ name }) => name);
  }

  const untilEnded = (client: Client): Promise<void> =>
    eventually(() => client.query('SELECT').then(() => false, () => true)); // oxfmt-ignore

  before(async () => {
    server = await startPostgres({ settings: { log_statement: 'all' } });
    const { folder, data, port } = server;
    system = new SetupHost(folder, folder);
    secrets = newSecrets('15', { dataDirectory: data, configFile: '', port, socketDir: folder });
    // As after a takeover, only a rule for the group itself admits the proxies.
    const rules = 'local all,replication postgres trust\nhost postgres pgcm_proxy all scram-sha-256\n';
    writeFileSync(join(data, 'pg_hba.conf'), rules);
    const roles = Object.entries({ ...PRIVILEGED, shop: 'CREATEDB', watcher: 'IN ROLE pg_monitor' });
    await run(`SELECT pg_reload_conf(); CREATE SCHEMA pgcm; CREATE ROLE pgcm;
      CREATE ROLE replicator REPLICATION; CREATE ROLE admins IN ROLE postgres;
      ${roles.map(([name, rights]) => `CREATE ROLE ${name} LOGIN PASSWORD 'tea' ${rights}`).join(';')}`);
    await createRoles(system, secrets);
    await keep([one]);
    // The reload of the rules takes a moment.
    await eventually(() => logIn(one).then(() => true, () => false)); // oxfmt-ignore
  });
  beforeEach(() => keep([one, two]));
  afterEach(async () => {
    await Promise.all(clients.map((client) => client.end()));
    clients = [];
  });
  after(() => server.stop());

  it("are checked against a token's list", async () => {
    await writeSecrets(system, secrets);
    assert.deepEqual(await unservable(system, ['*', 'shop', 'migrator', 'shopp', 'boss']), [
      'no host can serve shopp: no such role can log in',
      'no host can serve boss: it has SUPERUSER or REPLICATION. Connect to PostgreSQL directly',
    ]);
  });

  it('get the access rules again after a restore to a time before the cluster was closed', async () => {
    await run('DROP FUNCTION pgcm.client_rules()');
    await keep([one, two]);
    const { rows } = await (await logIn(one)).query<{ rules: string }>('SELECT pgcm.client_rules() AS rules');
    assert.match(rows[0]?.rules ?? '', /scram-sha-256/);
  });

  it('get the rules as they are written, also in a cluster of the last release', async () => {
    await run('DROP FUNCTION pgcm.access_rules()');
    await keep([one, two]);
    const { rows } = await (await logIn(one)).query<{ rules: string }>('SELECT pgcm.access_rules() AS rules');
    assert.match(rows[0]?.rules ?? '', /scram-sha-256/);
    assert.deepEqual((await round([one, two])).done, []);
  });

  it('a host gets the ordinary roles, or exactly those on its list', async () => {
    assert.deepEqual(await served(one), ['app', 'shop', 'watcher']);
    assert.deepEqual(await served(two), ['migrator', 'shop']);
    await keep([hostOf('one', ['*', 'indirect', 'boss', `it's "é" \\`]), two]);
    assert.deepEqual(await served(one), ['app', 'indirect', 'shop', 'watcher']);
  });

  it('a round that finds all in order changes nothing, and no round logs a hash', async () => {
    const hosts = [hostOf('one', ['é']), two];
    await keep(hosts);
    assert.deepEqual(await round(hosts), { done: [], problems: [] });
    assert.match(server.log(), /CREATE SCHEMA pgcm/);
    assert.ok(!server.log().includes(one.hash ?? ''));
  });

  it('a role that becomes privileged is no longer served', async (t) => {
    await run('GRANT admins TO shop');
    t.after(() => run('REVOKE admins FROM shop'));
    assert.deepEqual(await served(one), ['app', 'watcher']);
  });

  it('a host cannot get around its list, also as the group', async () => {
    const client = await logIn(two);
    for (const become of ['RESET ROLE', 'SET ROLE pgcm_proxy']) {
      await client.query(become);
      for (const statement of [
        'SELECT * FROM pgcm.clients()',
        'SELECT * FROM pg_authid',
        `COMMENT ON ROLE ${two.role} IS '["*"]'`,
        `SET ROLE ${one.role}`,
        `ALTER ROLE ${one.role} PASSWORD 'mine'`,
        'ALTER ROLE pgcm_proxy LOGIN',
      ])
        await assert.rejects(client.query(statement), { code: '42501' }, statement);
      assert.deepEqual(await served(two, client), ['migrator', 'shop']);
    }
    await client.query(`ALTER ROLE pgcm_proxy PASSWORD 'mine'`).catch(() => undefined);
    await assert.rejects(logIn({ role: 'pgcm_proxy', identity: 'mine' }), { code: /^28/ });
    await keep([one, two]);
    assert.equal(await run(`SELECT rolpassword FROM pg_authid WHERE rolname = 'pgcm_proxy'`), '');
  });

  it("a host cannot read or end another host's session, nor take its privileges", async () => {
    const [other, client] = [await logIn(one), await logIn(two)];
    await client.query('SET ROLE pgcm_proxy');
    const theirs = `FROM pg_stat_activity WHERE usename = '${one.role}'`;
    assert.deepEqual((await client.query(`SELECT DISTINCT query ${theirs}`)).rows, [
      { query: '<insufficient privilege>' },
    ]);
    await assert.rejects(client.query(`SELECT pg_terminate_backend(pid) ${theirs}`), { code: '42501' });
    await client.query('DROP OWNED BY pgcm_proxy').catch(() => undefined);
    assert.deepEqual(await served(one, other), ['app', 'shop', 'watcher']);
  });

  it("a site's own pgcm.clients() stays, and is filtered", async (t) => {
    t.after(async () => {
      await run('DROP FUNCTION pgcm.clients()');
      await createRoles(system, secrets);
    });
    await run(`DROP FUNCTION pgcm.clients();
      CREATE FUNCTION pgcm.clients(OUT name name, OUT secret text) RETURNS SETOF record LANGUAGE sql SECURITY DEFINER
      AS $$ SELECT rolname, rolpassword FROM pg_authid WHERE rolpassword IS NOT NULL AND rolname <> 'shop'
            UNION SELECT 'no_role', 'x' $$`);
    await createRoles(system, secrets);
    await keep([one, hostOf('two', ['boss', one.role])]);
    assert.deepEqual(await served(one), ['app', 'no_role', 'watcher']);
    assert.deepEqual(await served(two), ['boss']);
    await assert.rejects((await logIn(one)).query('SELECT pgcm.clients()'), { code: '42501' });
    await run('ALTER FUNCTION pgcm.clients() OWNER TO shop');
    await assert.rejects(served(one), /an ordinary role owns pgcm.clients/);
  });

  it('a removed host loses its sessions and its login, and later its role', async () => {
    const [session, other] = [await logIn(one), await logIn(two)];
    await session.query(`ALTER ROLE CURRENT_USER PASSWORD 'mine'`);
    await keep([two]);
    await untilEnded(session);
    for (const identity of ['one', 'mine'])
      await assert.rejects(logIn({ ...one, identity }), { code: /^28/ });
    assert.deepEqual(await served(two, other), ['migrator', 'shop']);
    await keep([two]);
    assert.equal(await run(`SELECT to_regrole('${one.role}')`), '');
  });

  it('an object of a removed host does not keep its login alive', async (t) => {
    t.after(() => run(`DROP OWNED BY ${one.role}`));
    await (await logIn(one)).query('SELECT lo_create(0)');
    await keep([two]);
    await keep([two]);
    await assert.rejects(logIn(one), { code: /^28/ });
  });

  it('a host that locks its own role holds up no change of a list', async () => {
    await (await logIn(one)).query(`BEGIN; ALTER ROLE CURRENT_USER PASSWORD 'mine'`);
    const { problems } = await round([
      { ...hostOf('one', ['app']), hash: hashOfPassword('new') },
      hostOf('two'),
    ]);
    assert.match(problems.join('\n'), /^set the password of pgcm_host_one\w+: .*lock timeout$/);
    assert.deepEqual([await served(one), await served(two)], [['app'], ['app', 'shop', 'watcher']]);
  });

  it('a standby terminates the sessions of a removed host, and has the roles after its promotion', async (t) => {
    const standby = await startPostgres({ standbyOf: server });
    t.after(() => standby.stop());
    const session = await logIn(one, standby);
    assert.deepEqual(await round([two], true, standby), { done: [], problems: [] });
    await untilEnded(session);
    // The old primary never heard of the removal.
    await standby.promote();
    await round([two], true, standby);
    await assert.rejects(logIn(one, standby), { code: /^28/ });
    assert.deepEqual(await served(two, await logIn(two, standby)), ['migrator', 'shop']);
  });

  it("data from another cluster or time admits none of its hosts, and gets this cluster's", async () => {
    await run(
      `${DISOWN_HOST_ROLES}; DROP FUNCTION pgcm.served_clients(); REVOKE pgcm_proxy FROM ${two.role}`,
    );
    await assert.rejects(logIn(one), { code: /^28/ });
    await keep([two, hostOf('three')]);
    await assert.rejects(logIn(one), { code: /^28/ });
    assert.deepEqual(await served(two), ['migrator', 'shop']);
    assert.deepEqual(await served(hostOf('three')), ['app', 'shop', 'watcher']);
  });

  it('the shared login of an earlier release works as before, until it is closed', async () => {
    const shared = { role: 'pgcm_proxy', identity: 'old' };
    await run(
      `ALTER ROLE pgcm_proxy LOGIN PASSWORD 'old'; GRANT EXECUTE ON FUNCTION pgcm.clients() TO pgcm_proxy`,
    );
    await keep([one], false);
    const session = await logIn(shared);
    assert.ok((await served(shared, session)).includes('migrator'));
    await keep([one]);
    await untilEnded(session);
    await createRoles(system, secrets);
    await assert.rejects(logIn(shared), { code: /^28/ });
    await assert.rejects((await logIn(one)).query('SELECT pgcm.clients()'), { code: '42501' });
  });

  it('are not created while a refusal of the group in another file would miss them', async (t) => {
    const [file, names] = [join(server.data, 'pg_hba.conf'), join(server.data, 'proxies')];
    const rules = readFileSync(file, 'utf8');
    t.after(() => writeFileSync(file, rules));
    writeFileSync(names, 'pgcm_proxy');
    writeFileSync(file, `host all @proxies 192.0.2.0/24 reject\n${rules}`);
    const joining = { ...hostOf('joining'), state: 'shared' } as const;
    const { problems } = await round([one, joining]);
    await assert.rejects(logIn(joining), { code: /^28/ });
    assert.match(problems.join(), /line 1 of .*pg_hba\.conf/);
    await assert.rejects(logIn(two), { code: /^28/ });
    await logIn(one);
    writeFileSync(names, '+pgcm_proxy');
    await keep([one, joining]);
    await logIn(joining);
  });

  it("call functions that ignore the planner's settings, also if an earlier release has created these", async () => {
    const functions = ['pgcm.client_rules()', 'pgcm.served_clients()'];
    const settings = (): Promise<string> =>
      run(
        `SELECT proconfig FROM pg_proc WHERE oid = ANY ('{${functions.join()}}'::regprocedure[]) ORDER BY proname`,
      );
    const asCreated = await settings();
    assert.equal(asCreated.match(/\bjit=off\b/g)?.length, 2);
    for (const name of functions)
      await run(`ALTER FUNCTION ${name} RESET ALL SET search_path = pg_catalog, pg_temp`);
    await keep([one, two]);
    assert.equal(await settings(), asCreated);
    assert.deepEqual((await round([one, two])).done, []);
  });

  it('pgcm explains exactly the roles that a host leaves out, with the cure', async () => {
    const facts = await readRoleFacts(system, secrets.place);
    for (const host of [one, two]) {
      const explained = facts.filter((role) => whyLeftOut(host, role) === undefined).map(({ name }) => name);
      assert.deepEqual(explained, await served(host));
    }
    const why = (host: HostLogin, name: string): string =>
      whyLeftOut(host, facts.find((role) => role.name === name) ?? assert.fail(name)) ?? '';
    assert.match(why(one, 'indirect'), /member of postgres\. .*: pgcm roles one '\*' indirect$/);
    assert.match(why(two, 'app'), /not on the list\. .*: pgcm roles two migrator shop app$/);
    assert.match(why(one, 'boss'), /Connect to PostgreSQL directly/);
  });
});

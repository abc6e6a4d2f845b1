import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, afterEach, before, describe, it } from 'node:test';
import type { Client } from 'pg';
import { askClients } from '../../src/adapters/postgres/client/clients.js';
import type { Session } from '../../src/adapters/postgres/client/connection.js';
import { createService } from '../../src/adapters/postgres/databases/changes.js';
import { fullDatabases, keepServiceLimits } from '../../src/adapters/postgres/databases/limits.js';
import { keepHostRoles } from '../../src/adapters/postgres/roles/host-roles.js';
import { md5Roles } from '../../src/adapters/postgres/roles/md5-roles.js';
import { unservedRoles } from '../../src/adapters/postgres/roles/refusals.js';
import { refusedLoginFindings, refusedRoleFindings } from '../../src/checks/logins/findings.js';
import { refusalSource } from '../../src/daemons/proxy/refusals.js';
import type { Address } from '../../src/domain/address.js';
import type { Finding } from '../../src/domain/checks/finding.js';
import { RefusalWatch } from '../../src/proxy/pools/refusal-watch.js';
import { newSecrets } from '../../src/setup/certificates/cluster-secrets.js';
import { createRoles } from '../../src/setup/programs/postgres.js';
import { hashOfPassword } from '../../src/setup/roles/own-role.js';
import { checkupWith } from '../fakes/checkup.js';
import { healthyFacts, withInspection } from '../fakes/facts.js';
import { cures, type Advised, type AdviceSite, type Fault } from '../support/advice.js';
import { eventually } from '../support/eventually.js';
import { startPgBouncer, type PgBouncerServer } from './pgbouncer-server.js';
import { askOnce, clientOf } from './postgres-client.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';
import { becomeServerUser } from './server-process.js';
import { SetupHost } from './setup-host.js';

becomeServerUser();

const { signal } = new AbortController();
const HOST = 'pgcm_host_app1_0123456789abcdef';

const sessionOf = (client: Client): Session => ({
  query: async (text) =>
    [await client.query<Record<string, unknown>>(text)].flat().find(({ rows }) => rows.length > 0)?.rows ??
    [],
});

const advised = (found: Finding): Advised => ({ ...found, isProblem: found.weight !== 'notice' });

let server: PostgresServer;
let admin: Session;
let host: Session;
const lasting: Client[] = [];

const as = (user: string, database = 'postgres', port = server.port): Client =>
  clientOf({ host: '127.0.0.1', port, user, password: 'tea', database });

async function serve(serves: readonly string[]): Promise<void> {
  const login = { kind: 'app', identity: 'app1', role: HOST, serves, hash, state: 'own' } as const;
  assert.deepEqual((await keepHostRoles(admin, { hosts: [login], isSharedClosed: true }, true)).problems, []);
}

const hash = hashOfPassword('tea');

before(async () => {
  server = await startPostgres({ settings: { max_connections: '24' } });
  const { folder, data, port } = server;
  const [first, second] = [await server.connect(), as(HOST)];
  lasting.push(first, second);
  [admin, host] = [sessionOf(first), sessionOf(second)];
  await admin.query('CREATE SCHEMA pgcm; CREATE ROLE pgcm; CREATE ROLE replicator REPLICATION');
  const secrets = newSecrets('15', { dataDirectory: data, configFile: '', port, socketDir: folder });
  await createRoles(new SetupHost(folder, folder), secrets);
  await serve(['*']);
  await second.connect();
});
after(async () => {
  await Promise.all(lasting.map((client) => client.end()));
  await server.stop();
});

describe('a role that an endpoint refuses', () => {
  let bouncer: PgBouncerServer;
  let watch: RefusalWatch;
  let users: string;

  async function found(): Promise<readonly Finding[]> {
    const lines = (await askClients(host, HOST)).map(({ name }) => `"${name.replaceAll('"', '""')}" "x"\n`);
    writeFileSync(users, lines.join(''));
    await watch.look(signal);
    const proxy = { id: 'app1', refusals: watch.refusals.value };
    return refusedRoleFindings([proxy], await md5Roles(admin), await unservedRoles(admin));
  }

  const site: AdviceSite = {
    look: async () => (await found()).map(advised),
    async run({ command, isSql }) {
      if (isSql) {
        await admin.query(command);
        return;
      }
      const { stdout } = spawnSync('sh', ['-c', `pgcm() { printf '%s\\n' "$@"; }; ${command}`]);
      const [verb, name, ...list] = String(stdout).trimEnd().split('\n');
      assert.deepEqual([verb, name], ['roles', 'app1']);
      await serve(list);
    },
  };

  /** A client uses the role, and has left when `change` runs. */
  async function use(role: string, change: string | (() => Promise<void>)): Promise<readonly Finding[]> {
    await admin.query(`CREATE ROLE "${role}" LOGIN PASSWORD 'tea'`);
    writeFileSync(join(bouncer.folder, 'users'), `"${role}" "tea"\n`, { flag: 'a' });
    await bouncer.console('RELOAD');
    await askOnce(as(role, 'app', bouncer.port), 'SELECT 1');
    assert.deepEqual(await found(), []);
    await (typeof change === 'string' ? admin.query(change) : change());
    return found();
  }

  async function fault(weight: Finding['weight'], ...args: Parameters<typeof use>): Promise<Fault> {
    assert.deepEqual(
      (await use(...args)).map((one) => one.weight),
      [weight],
    );
    const check = async (): Promise<void> =>
      assert.ok((await askClients(host, HOST)).some(({ name }) => name === args[0]));
    return { site, check };
  }

  before(async () => {
    bouncer = await startPgBouncer({ databases: `app = host=127.0.0.1 port=${server.port} dbname=postgres` });
    users = join(bouncer.folder, 'served');
    const files = { 'pgbouncer-users-file': users, 'pgbouncer-config-file': bouncer.iniFile };
    const source = refusalSource(files, { borrow: (_address, sql) => host.query(sql) }) ?? assert.fail();
    watch = new RefusalWatch({ source, bouncers: [bouncer.bouncer], primary: () => '127.0.0.1' as Address });
  });
  after(() => bouncer.stop());

  it(
    'has become privileged',
    cures('role-became-privileged', () => fault('forbids', "Ann's", `GRANT pg_read_all_data TO "Ann's"`)),
  );

  it(
    'has got REPLICATION',
    cures('role-became-system', () => fault('forbids', 'orders', 'ALTER ROLE orders REPLICATION')),
  );

  it(
    'has lost its login',
    cures('role-lost-login', () => fault('notice', 'locked', 'ALTER ROLE locked NOLOGIN')),
  );

  it(
    'has expired',
    cures('role-has-expired', () => fault('notice', 'lease', `ALTER ROLE lease VALID UNTIL '2000-01-01'`)),
  );

  it(
    'was taken off the list',
    cures('role-left-list', () =>
      fault('notice', 'moved', () => serve(["Ann's", 'orders', 'locked', 'lease'])),
    ),
  );

  it('has an md5 password, or none', async () => {
    await serve(['*', "Ann's"]);
    const brief = (all: readonly Finding[]): unknown => all.map(({ code, weight }) => [code, weight]);
    const md5 = `ALTER ROLE "Old" PASSWORD 'md5${'0'.repeat(32)}'`;
    assert.deepEqual(brief(await use('Old', md5)), [['role-lost-password', 'forbids']]);
    await admin.query('ALTER ROLE "Old" PASSWORD NULL');
    assert.deepEqual(brief(await found()), [['role-lost-password', 'notice']]);
    await admin.query('DROP ROLE "Old"');
    assert.deepEqual(await found(), []);
  });

  it('is not blamed on its password while a cure is on its way', async () => {
    await use('cured', 'ALTER ROLE cured REPLICATION');
    await admin.query('ALTER ROLE cured NOREPLICATION');
    await watch.look(signal);
    assert.equal(watch.refusals.value, undefined);
  });

  it('is not named after a rotation', async () => {
    const rotation = `CREATE ROLE first_2 LOGIN PASSWORD 'tea'; ALTER ROLE first NOLOGIN PASSWORD NULL`;
    assert.deepEqual(await use('first', rotation), []);
  });

  it('is no problem if nobody has used it there', async () => {
    await admin.query(`CREATE ROLE boss LOGIN PASSWORD 'tea'; CREATE ROLE reports LOGIN PASSWORD 'tea'`);
    await found();
    await admin.query('ALTER ROLE boss SUPERUSER; GRANT pg_read_all_data TO reports');
    assert.deepEqual(
      (await found()).map(({ code, weight, values }) => [code, weight, values]),
      [['privileged-roles-unnamed', 'notice', { roles: ['reports'] }]],
    );
  });
});

describe('the connections of a service', () => {
  let clients: Client[] = [];

  async function add(name: string): Promise<void> {
    const local = { host: server.folder, port: server.port, database: name };
    await createService(admin, name, (sql) => askOnce(clientOf(local), sql));
    await admin.query(`ALTER ROLE ${name}_app LOGIN PASSWORD 'tea'`);
  }

  async function limits(isMoving = false): Promise<unknown> {
    await keepServiceLimits(admin, isMoving);
    assert.deepEqual((await keepServiceLimits(admin, isMoving)).done, []);
    const rows = await admin.query('SELECT datname, datconnlimit FROM pg_database WHERE datconnlimit >= 0');
    return Object.fromEntries(rows.map((row) => [String(row['datname']), row['datconnlimit']]));
  }

  async function open(service: string): Promise<void> {
    const client = as(`${service}_app`, service);
    await client.connect();
    clients.push(client);
  }

  const leak = (service: string): Promise<void> =>
    assert.rejects(async () => {
      for (;;) await open(service);
    }, /too many connections for database/);

  afterEach(async () => {
    await Promise.all(clients.map((client) => client.end()));
    clients = [];
    const left = `SELECT FROM pg_stat_activity WHERE datname IN ('shop', 'billing')`;
    await eventually(async () => (await admin.query(left)).length === 0);
  });

  it('are limited once there are others, and follow their number', async () => {
    assert.deepEqual(await limits(), {});
    await add('shop');
    assert.deepEqual(await limits(), { app: 18, shop: 18 });
    await add('billing');
    assert.deepEqual(await limits(), { app: 13, shop: 13, billing: 13 });
  });

  it('leave room for another service, and for a switchover', async () => {
    await leak('shop');
    await open('billing');
    assert.deepEqual(await limits(true), {});
    await open('shop');
    assert.deepEqual(await limits(), { app: 13, shop: 13, billing: 13 });
  });

  it(
    "can have the administrator's limit",
    cures('database-at-limit', async () => {
      await leak('shop');
      const { facts } = await healthyFacts();
      const look = async (): Promise<readonly Advised[]> => {
        const checkup = checkupWith({ fullDatabases: await fullDatabases(admin) });
        return refusedLoginFindings(withInspection(facts, 'pg01', (one) => ({ ...one, checkup }))).map(
          advised,
        );
      };
      const run: AdviceSite['run'] = async ({ command }) => {
        await admin.query(command);
      };
      return { site: { look, run }, check: () => open('shop') };
    }),
  );

  it("keep the administrator's limit until that is given back", async () => {
    await admin.query('ALTER DATABASE billing CONNECTION LIMIT -1');
    assert.deepEqual(await limits(true), { shop: 20 });
    assert.deepEqual(await limits(), { app: 13, shop: 20 });
    await admin.query(
      'ALTER DATABASE shop CONNECTION LIMIT -1; ALTER ROLE pgcm_proxy IN DATABASE shop RESET ALL',
    );
    assert.deepEqual(await limits(), { app: 13, shop: 13 });
  });
});

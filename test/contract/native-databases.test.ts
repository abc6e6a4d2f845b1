import assert from 'node:assert/strict';
import { copyFileSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import type { Client } from 'pg';
import { EtcdLoginStore } from '../../src/adapters/etcd/stores/hosts/login-store.js';
import { CREATE_CLIENTS_FUNCTION } from '../../src/adapters/postgres/client/clients.js';
import { withConnection } from '../../src/adapters/postgres/client/connection.js';
import { databaseChange, databaseList } from '../../src/cli/database/results.js';
import { loadFile } from '../../src/config/load.js';
import { serviceHostKeeper } from '../../src/daemons/supervise/service-hosts.js';
import { serverOptions } from '../../src/daemons/supervise/this-member.js';
import { DATABASE_HOST } from '../../src/setup/certificates/certificates.js';
import { hashOfPassword } from '../../src/setup/roles/own-role.js';
import { FakeLog } from '../fakes/log.js';
import { eventually } from '../support/eventually.js';
import { makeCertificates, type Certificates } from './certificates.js';
import { connect, forever } from './etcd-support.js';
import type { NativeMember } from './native-member.js';
import { operatedCluster, type OperatedCluster } from './native-operated.js';
import { askOnce, clientOf, socketFrom } from './postgres-client.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

describe('pgcm database on a standby', () => {
  let operated: OperatedCluster;
  let certificates: Certificates;
  let pg01: NativeMember;
  let pg02: NativeMember;

  async function output(...args: readonly string[]): Promise<string> {
    const { status, stdout, stderr } = await pg02.pgcm(...args);
    assert.equal(status, 0, stdout + stderr);
    return stdout;
  }

  const change = async (...args: readonly string[]) =>
    databaseChange.parse(Buffer.from(await output('database', ...args, '--json')), 'stdout');
  const statusOf = async (...args: readonly string[]): Promise<number> =>
    (await pg02.pgcm('database', ...args)).status;
  const clientAs = (user: string, password: string | undefined, database = 'shop') =>
    clientOf({ host: pg01.address, port: 5432, user, password: password ?? assert.fail(), database });
  const rulesOf = ({ data }: NativeMember): string => readFileSync(join(data, 'pg_hba.conf'), 'utf8');

  before(async () => {
    certificates = await makeCertificates();
    const ofMember = async (address: string): Promise<object> => {
      const { ca, cert, key } = await certificates.sign(DATABASE_HOST, `subjectAltName=IP:${address}`);
      for (const file of [cert, key]) copyFileSync(file, `${file}.${address}`);
      const own = { 'api-tls-cert': `${cert}.${address}`, 'api-tls-key': `${key}.${address}` };
      return { 'api-tls-ca': ca, ...own, 'api-operators': [DATABASE_HOST] };
    };
    operated = await operatedCluster('', ofMember, { members: 2 });
    [pg01, pg02] = [operated.cluster.member('pg01'), operated.cluster.member('pg02')];
    await pg01.ask('CREATE SCHEMA IF NOT EXISTS pgcm');
    await pg01.ask(CREATE_CLIENTS_FUNCTION);
  });
  after(() => Promise.all([operated.remove(), certificates.remove()]));

  it('changes nothing in a dry run, or if the passwords have no place', async () => {
    assert.notDeepEqual((await change('add', 'shop', '--dry-run')).changes, []);
    assert.equal(await statusOf('add', 'shop', '--passwords-file', '/absent/file'), 3);
    assert.equal(await pg01.ask(`SELECT to_regrole('shop_app')`), null);
  });

  it('adds a service, and rotates its password with its rules and pools, also after a switchover', async () => {
    const old = (await change('add', 'shop')).connections.find(({ role }) => role === 'shop_app')?.password;
    await assert.rejects(askOnce(clientAs('shop_app', old, 'postgres'), 'SELECT'), { code: '28000' });
    await pg01.ask('CREATE DATABASE payroll');
    await assert.rejects(askOnce(clientAs('shop_app', old, 'payroll'), 'SELECT'), { code: '28000' });
    const typo = await pg02.pgcm('config', 'set', 'role.shop_ap.pool-size=5');
    assert.equal(typo.status, 3, typo.stdout + typo.stderr);
    assert.match(typo.stdout + typo.stderr, /\bshop_app\b/);
    await output('config', 'set', 'role.shop_ap.pool-size=5', '--force');
    await output('config', 'unset', 'role.shop_ap.pool-size');
    await output('config', 'set', 'role.shop_app.pool-size=5');
    const [second] = (await change('rotate', 'shop_app')).connections;
    assert.equal(await askOnce(clientAs('shop_app_2', second?.password), 'SELECT current_user'), 'shop_app');
    await assert.rejects(askOnce(clientAs('shop_app_2', second?.password, 'postgres'), 'SELECT'), {
      code: '28000',
    });
    assert.match(await output('config', 'list'), /role\.shop_app_2\.pool-size/);
    assert.equal(await statusOf('rotate', 'shop_app'), 3);

    const lingering = clientAs('shop_app', old);
    await lingering.connect();
    assert.equal(await statusOf('retire', 'shop_app').finally(() => lingering.end()), 3);
    await change('retire', 'shop_app');
    await assert.rejects(askOnce(clientAs('shop_app', old), 'SELECT'), { code: '28P01' });
    const again = await change('add', 'shop');
    assert.deepEqual([again.changes, again.connections[1]?.role], [[], 'shop_app_2']);

    await operated.cluster.move(pg02);
    await operated.cluster.isComplete();
    [pg01, pg02] = [pg02, pg01];
    const [first] = (await change('rotate', 'shop_app')).connections;
    assert.equal(await askOnce(clientAs('shop_app', first?.password), 'SELECT 1'), 1);
    const { secondLogins } = databaseList.parse(
      Buffer.from(await output('database', 'list', '--json')),
      'stdout',
    );
    assert.deepEqual(secondLogins[0]?.withPassword, ['shop_app', 'shop_app_2']);
    const history = await output('history');
    assert.match(history, /database retire shop_app\n.*@/);
    assert.deepEqual(history.match(/database (add|rotate|retire)/g), [
      'database rotate',
      'database retire',
      'database rotate',
      'database add',
    ]);
  });

  it("keeps a network's rules in step with the hosts on every member, also while a host is down", async () => {
    await change('add', 'late', '--network', '192.0.2.0/24');
    const { config } = await loadFile(pg01.configFile, 'supervise', forever);
    const [options, etcd] = [serverOptions(config), connect(operated.cluster.etcd)];
    const store = new EtcdLoginStore(etcd);
    const untilAdmitted = (addresses: readonly string[]): Promise<void> =>
      eventually(
        async () => {
          // A new keeper, as after a failover, remembers nothing.
          const keep = serviceHostKeeper({ etcd, config, options, log: new FakeLog() });
          const logins = await store.read(forever);
          await withConnection(options.local, 30_000, forever, (session) => keep(session, logins, forever));
          const rule = /(?<=^hostssl late \S+ )\S+(?= 255\.255\.255\.255 )/gm;
          return [pg01, pg02].every((one) => rulesOf(one).match(rule)?.join() === addresses.join());
        },
        { limit: 60_000, every: 500 },
      );
    const addresses = ['127.0.2.2', '127.0.3.3'];
    const clients: Client[] = [];
    await store.closeShared(forever);
    try {
      for (const [at, address] of addresses.entries()) {
        const host = { kind: 'app', identity: `app${at}` } as const;
        const [role, hash] = [`pgcm_host_app${at}_0123456789abcdef`, hashOfPassword('pw')];
        await store.change(host, () => ({ ...host, role, hash, serves: [], state: 'own' }), forever);
        await pg01.ask(`CREATE ROLE ${role} LOGIN PASSWORD 'pw'`);
        const stream = () => socketFrom(address);
        const proxy = clientOf({ host: pg01.address, port: 5432, user: role, password: 'pw', stream });
        clients.push(proxy);
        await proxy.connect();
      }
      await untilAdmitted(addresses);
    } finally {
      await Promise.all(clients.map((client) => client.end()));
    }
    await store.remove({ kind: 'app', identity: 'app0' }, forever);
    await untilAdmitted(addresses.slice(1));
  });
});

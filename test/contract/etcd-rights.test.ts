import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createConnection, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pipeline } from 'node:stream';
import { after, afterEach, before, describe, it } from 'node:test';
import { promisify } from 'node:util';
import { parseAddress } from '../../src/domain/address.js';
import type { Entitlement } from '../../src/domain/replication/entitlement.js';
import type { HeldLock } from '../../src/domain/stores.js';
import type { Etcd } from '../../src/adapters/etcd/client/client.js';
import { EtcdEntitlementStore } from '../../src/adapters/etcd/stores/cluster/entitlement-store.js';
import { EtcdHistoryStore } from '../../src/adapters/etcd/stores/switchover/history-store.js';
import { keys } from '../../src/adapters/etcd/stores/keys.js';
import { EtcdLockView, EtcdMandateCheck } from '../../src/adapters/etcd/stores/switchover/lock-view.js';
import { EtcdFailoverLock } from '../../src/adapters/etcd/stores/switchover/lock.js';
import { EtcdPauseRequests } from '../../src/adapters/etcd/stores/switchover/pause-requests.js';
import { EtcdProxyRegistry } from '../../src/adapters/etcd/stores/cluster/proxy-registry.js';
import { roleCommands } from '../../scripts/docs/etcd-roles.js';
import { etcdRights } from '../../src/adapters/etcd/rights.js';
import { EtcdTopologyStore } from '../../src/adapters/etcd/stores/cluster/topology-store.js';
import { programFile } from '../../src/util/files/package-root.js';
import { reportOf } from '../fakes/history.js';
import { FakeLog } from '../fakes/log.js';
import { topologyOf } from '../fakes/topologies.js';
import { eventually } from '../support/eventually.js';
import { EtcdServers } from './etcd-server.js';
import { closeClients, connect, Follow, forever, routesOf } from './etcd-support.js';
import { Program } from './programs.js';
import { missingRights } from '../../src/setup/preconditions/etcd-rights.js';

const NAMESPACE = '/site';
const PASSWORD = 'secret';
const denied = /permission denied/;
const followed = { pollInterval: 60_000, getTimeout: 5_000 };
const run = promisify(execFile);
const first = parseAddress('10.77.0.11');

/**
 * Each command of pgcm has its own role in etcd. The test creates these roles with the shell commands from
 * docs/reference/etcd-roles.md. The route is the address of the primary, as published in etcd.
 */
describe('each pgcm command, with only the permissions of its own etcd role', () => {
  const folder = mkdtempSync(join(tmpdir(), 'pgcm-rights-'));
  const password = join(folder, 'password');
  let servers: EtcdServers;
  let admin: Etcd;

  const as = (role: string): Etcd =>
    connect(servers, { namespace: NAMESPACE, auth: { user: role, password: PASSWORD } });
  const lockOf = (etcd: Etcd): Promise<HeldLock> =>
    new EtcdFailoverLock(etcd, '/master', new FakeLog()).acquire(
      { id: 'S1', host: 'client01', pid: 42, since: '2026-01-01T00:00:00Z' },
      forever,
    );
  const topologiesOf = (etcd: Etcd): EtcdTopologyStore =>
    new EtcdTopologyStore(etcd, { ...followed, routeKey: '/master' }, new FakeLog());
  const entitlementsOf = (etcd: Etcd): EtcdEntitlementStore =>
    new EtcdEntitlementStore(etcd, followed, new FakeLog());
  const pgcm = (command: string, ...flags: string[]): Program =>
    new Program(process.execPath, [
      programFile(),
      ...[command, '--etcd-endpoints', servers.endpoints.join(','), '--etcd-namespace', NAMESPACE],
      ...['--etcd-user', `pgcm-${command}`, '--etcd-password-file', password, ...flags],
    ]);

  before(async () => {
    writeFileSync(password, `${PASSWORD}\n`, { mode: 0o600 });
    servers = await EtcdServers.start();
    await run('sh', ['-ec', roleCommands()], {
      env: { ...process.env, NAMESPACE, MASTER: '/master', ETCDCTL_ENDPOINTS: servers.endpoints.join(',') },
    });
    const roles = Object.keys(etcdRights).map((role) => `pgcm-${role}`);
    for (const role of ['root', ...roles]) {
      await servers.etcdctl(['user', 'add', role, '--interactive=false'], { input: `${PASSWORD}\n` });
      await servers.etcdctl(['user', 'grant-role', role, role]);
    }
    await servers.etcdctl(['auth', 'enable']);
  });
  after(async () => {
    await servers.stop();
    rmSync(folder, { recursive: true });
  });
  afterEach(async () => {
    admin = as('root');
    for (const { key } of (await admin.getPrefix('/', forever)).kvs) {
      await admin.txn({ compare: [], then: [{ delete: key }] }, forever);
    }
    closeClients();
  });

  it('a move-in finds the rights that its user lacks, and writes nothing', async () => {
    const lacking = (role: string): Promise<readonly string[]> =>
      missingRights(as(role), { namespace: NAMESPACE, masterKey: '/master' }, forever);
    assert.deepEqual(await lacking('root'), []);
    const [said = ''] = await lacking('pgcm-supervise');
    assert.match(said, /\/site\/pgcm\/proxies\/,/);
    assert.doesNotMatch(said, /topology/);
    assert.deepEqual((await as('root').getPrefix('/', forever)).kvs, []);
  });

  it('supervise can write the topology and the entitlement record, and can watch the route', async () => {
    const etcd = as('pgcm-supervise');
    const topologies = topologiesOf(etcd);
    const published = await topologies.publish(topologyOf(), { address: first, expected: 0n }, forever);
    assert.equal(published.kind, 'published');
    const follow = new Follow(routesOf(etcd));
    await eventually(() => follow.address === first);
    await follow.stop();
    const record: Entitlement = {
      ...{ system: '7', counter: 1, primary: 'pg01', timeline: 1, claim: undefined, highest: 1 },
      entitled: new Map([['pg01', 1n]]),
    };
    const entitlements = entitlementsOf(etcd);
    assert.equal((await entitlements.write(record, 0n, forever)).kind, 'made');
    assert.equal((await entitlements.read(forever)).kind, 'record');
    await new EtcdMandateCheck(etcd, '/master').verify(undefined, forever);
    assert.deepEqual(await new EtcdHistoryStore(etcd).list(forever), { reports: [], problems: [] });
    await new EtcdHistoryStore(etcd).since(undefined, forever);
  });

  it("proxy can leave the etcd member on the primary's host", async (context) => {
    // Two further addresses lead to the one member, and stand for two database hosts.
    const hosts = ['127.0.0.2', '127.0.0.3'];
    const port = Number(new URL(servers.endpoints[0] ?? '').port);
    for (const host of hosts) {
      const relay = createServer((client) =>
        pipeline(client, createConnection(port, '127.0.0.1'), client, () => undefined),
      );
      context.after(() => relay.close());
      await once(relay.listen(port, host), 'listening');
    }
    const etcd = connect(servers, {
      endpoints: hosts.map((host) => `http://${host}:${port}`),
      namespace: NAMESPACE,
      auth: { user: 'pgcm-proxy', password: PASSWORD },
    });
    await etcd.getPrefix(keys.proxies, forever);
    for (const primary of hosts) {
      await etcd.chooseMember(primary, forever);
      assert.notEqual(new URL(etcd.url).hostname, primary);
    }
  });

  it('proxy can watch the route, register itself, and deregister on exit', async () => {
    const root = as('root');
    await topologiesOf(root).publish(topologyOf(), { address: first, expected: 0n }, forever);
    const [template, ini] = [join(folder, 'template'), join(folder, 'pgbouncer.ini')];
    writeFileSync(template, '[databases]\napp = host={{.Host}}\n');
    const proxy = pgcm(
      'proxy',
      ...['--pgbouncer-config-template-file', template, '--pgbouncer-config-file', ini],
      ...['--pgbouncer-socket-dir', folder, '--proxy-socket', join(folder, 'proxy.sock')],
      ...['--proxy-id', 'app01', '--http-address', 'off'],
    );
    const registry = new EtcdProxyRegistry(root, followed, new FakeLog());
    const isRegistered = async (): Promise<boolean> => (await registry.list(forever)).proxies.length === 1;
    // If the proxy does not register, its log shows the reason.
    await eventually(isRegistered, { limit: 30_000 }).catch(() => assert.fail(proxy.errors));
    // This role may not read the import. That prevents only an import.
    const saysWhy = async (): Promise<boolean> =>
      /must be able to read/.test((await registry.list(forever)).proxies[0]?.importError ?? '');
    await eventually(saysWhy, { limit: 30_000 });
    await eventually(() => existsSync(ini) && readFileSync(ini, 'utf8').includes(first));
    proxy.signal('SIGTERM');
    assert.equal(await proxy.exit(), 0, proxy.errors);
    assert.doesNotMatch(proxy.errors, denied);
    assert.deepEqual((await registry.list(forever)).proxies, []);
    assert.deepEqual(
      (await registry.seen(forever)).map(({ id }) => id),
      ['app01'],
    );
  });

  it('proxy cannot write the route, the lock, a pause request, or the entitlement record', async () => {
    const etcd = as('pgcm-proxy');
    const others = ['/master', '/master/1', keys.request, keys.entitlement, keys.topology];
    for (const key of [...others, `${keys.history}1`]) {
      await assert.rejects(etcd.put(key, first, forever), denied, key);
      await assert.rejects(etcd.txn({ compare: [], then: [{ delete: key }] }, forever), denied, key);
    }
    await assert.rejects(
      connect(servers, { auth: { user: 'pgcm-proxy', password: PASSWORD } }).put('/master', first, forever),
      denied,
    );
  });

  it('pgcm failover can write its etcd keys, and pgcm cleanup can remove a stale lock', async () => {
    const etcd = as('pgcm-failover');
    const requests = new EtcdPauseRequests(etcd, followed, new FakeLog());
    const held = await lockOf(etcd);
    const pause = {
      id: 'S1',
      phase: 'pause',
      release: undefined,
      next: undefined,
      duration: 25_000,
      timeout: 5_000,
    } as const;
    await requests.write(pause, held, forever);
    await requests.clear(held, forever);
    await requests.write(pause, held, forever);
    await held.release(forever);
    await new EtcdHistoryStore(etcd).add(reportOf('S1'), forever);

    // Simulate a crashed `pgcm failover`: its lock has a lease that nobody renews.
    const lease = await etcd.grantLease(10, forever);
    const died = { id: 'S2', host: 'client01', pid: 42, since: '2026-01-01T00:00:00Z' };
    await etcd.put('/master/1', JSON.stringify(died), forever, lease.id);
    const locks = new EtcdLockView(as('pgcm-cleanup'), '/master');
    const dead = await locks.owner(forever);
    assert.ok(dead);
    assert.equal(await locks.removeDead(dead, forever), 'removed');
    await etcd.put('/master/2', JSON.stringify(died), forever);
    await as('root').put(`${keys.proxiesSeen}app01`, '{}', forever);
    const cleanup = pgcm('cleanup', '--forget-proxy', 'app01', '--failover-api-endpoints', '127.0.0.1:1');
    // `pgcm cleanup` cannot reach any `pgcm supervise`, so it exits with an error. But it still deletes the stale lock
    // and the key of the proxy app01.
    assert.equal(await cleanup.exit(), 6, cleanup.errors);
    assert.doesNotMatch(cleanup.output + cleanup.errors, denied);
    for (const key of ['/master/2', `${keys.proxiesSeen}app01`]) {
      assert.equal((await as('root').get(key, forever)).kv, undefined, cleanup.output);
    }

    const dryRun = pgcm('failover', '--dry-run', '--failover-api-endpoints', '127.0.0.1:1');
    assert.equal(await dryRun.exit(), 3, dryRun.errors);
    assert.doesNotMatch(dryRun.output + dryRun.errors, denied);
  });

  it('the commands status, history and show-uri can read everything that they show', async () => {
    const root = as('root');
    await topologiesOf(root).publish(topologyOf(), { address: first, expected: 0n }, forever);
    await new EtcdHistoryStore(root).add(reportOf('S1'), forever);
    const status = pgcm('status', '--json', '--failover-api-endpoints', '127.0.0.1:1');
    assert.equal(await status.exit(), 1);
    assert.doesNotMatch(status.output, denied);
    assert.match(status.output, /"address":"10\.77\.0\.11".*"history":\[\{"id":"S1"/);
    const history = pgcm('history');
    assert.equal(await history.exit(), 0, history.errors);
    assert.match(history.output, /S1/);
    const uri = pgcm('show-uri');
    assert.equal(await uri.exit(), 0, uri.errors);
    assert.match(uri.output, /^postgresql:/);
  });

  it('pgcm adopt can replace the entitlement record', async () => {
    const entitlements = entitlementsOf(as('pgcm-adopt'));
    const record: Entitlement = {
      ...{ system: '7', counter: 1, primary: 'pg01', timeline: 1, claim: undefined, highest: 1 },
      entitled: new Map([['pg01', 0x3000000n]]),
    };
    assert.equal(await topologiesOf(as('pgcm-adopt')).read(forever), undefined);
    assert.equal((await entitlements.adopt(record, 0n, forever)).kind, 'made');
  });
});

import assert from 'node:assert/strict';
import { after, afterEach, before, describe, it } from 'node:test';
import { parseAddress } from '../../src/domain/address.js';
import { describeError, hasCode } from '../../src/domain/errors.js';
import type { LockHolder } from '../../src/domain/stores.js';
import type { EtcdOptions } from '../../src/adapters/etcd/client/client.js';
import { EtcdFailoverLock } from '../../src/adapters/etcd/stores/switchover/lock.js';
import { FakeLog } from '../fakes/log.js';
import { eventually } from '../support/eventually.js';
import { clientTls, makeCertificates, type Certificates } from './certificates.js';
import { EtcdServers } from './etcd-server.js';
import { Relay } from './relay.js';
import { closeClients, connect, Follow, forever, routesOf } from './etcd-support.js';

const first = parseAddress('10.77.0.11');
const second = parseAddress('10.77.0.12');
const holder: LockHolder = { id: 'S1', host: 'pg01', pid: 42, since: '2025-01-01T00:00:00Z' };
const root = 'root:secret';

/** These tests read and write the "route": the etcd key that holds the address of the primary. */
describe('etcd with TLS, client certificates, users and passwords', () => {
  let servers: EtcdServers;
  let certificates: Certificates;
  let secure: Partial<EtcdOptions>;

  before(async () => {
    certificates = await makeCertificates();
    servers = await EtcdServers.start({ tls: certificates });
    secure = { tls: await clientTls(certificates), auth: { user: 'pgcm', password: 'moves' } };
    // The client has a user name and a password, but etcd does not require a login yet. The write must succeed.
    const early = connect(servers, secure);
    await early.put('/master', first, forever);
    await servers.etcdctl(['user', 'add', 'root', '--interactive=false'], { input: 'secret\n' });
    await servers.etcdctl(['user', 'grant-role', 'root', 'root']);
    await servers.etcdctl(['user', 'add', 'pgcm', '--interactive=false'], { input: 'moves\n' });
    await servers.etcdctl(['role', 'add', 'pgcm']);
    await servers.etcdctl(['role', 'grant-permission', 'pgcm', '--prefix=true', 'readwrite', '/master']);
    await servers.etcdctl(['user', 'grant-role', 'pgcm', 'pgcm']);
    await servers.etcdctl(['auth', 'enable']);
    // Now etcd requires a login. The client that is already connected must log in automatically.
    await early.put('/master', first, forever);
  });
  after(async () => {
    await servers.stop();
    await certificates.remove();
  });

  afterEach(closeClients);

  it('a client can read, publish and watch the route, and take the failover lock', async () => {
    const etcd = connect(servers, secure);
    const routes = routesOf(etcd);
    const follow = new Follow(routes);
    await eventually(() => follow.address === first);
    const before = await routes.read(forever);
    assert.ok(before.kind === 'route');
    assert.equal((await routes.publish(second, before.route.revision, forever)).kind, 'published');
    await eventually(() => follow.address === second);
    const lock = new EtcdFailoverLock(etcd, '/master', new FakeLog(), 2_000);
    const held = await lock.acquire(holder, forever);
    await new Promise((resolve) => setTimeout(resolve, 2_500));
    assert.ok(!held.lost.aborted);
    await held.release(forever);
    await follow.stop();
  });

  it('a client can reach an etcd member by its host name', async () => {
    const endpoints = servers.endpoints.map((url) => url.replace('127.0.0.1', 'localhost'));
    assert.ok((await routesOf(connect({ endpoints }, secure)).read(forever)).kind === 'route');
  });

  it('after its certificate is replaced, a client uses the new one for its next connection', async () => {
    const strangers = await makeCertificates();
    const { ca } = await clientTls(certificates);
    const tls = { ...(await clientTls(strangers)), ca };
    const routes = routesOf(connect(servers, { ...secure, tls }));
    await assert.rejects(routes.read(forever), (error) => hasCode(error, 'unavailable'));
    Object.assign(tls, await clientTls(certificates));
    assert.equal((await routes.read(forever)).kind, 'route');
    await strangers.remove();
  });

  it('a client refuses an etcd member whose certificate is for another host', async () => {
    // Connect to etcd through a TCP relay on 127.0.0.2. This address is not in etcd's certificate.
    const relay = await Relay.to(servers.member(0).url, '127.0.0.2');
    const endpoints = [relay.url.replace('http:', 'https:')];
    await assert.rejects(
      routesOf(connect({ endpoints }, secure)).read(forever),
      /altnames|127\.0\.0\.2 is not/,
    );
    await relay.close();
  });

  it('calls, watches and locks keep working after an etcd restart invalidates the auth token', async () => {
    const etcd = connect(servers, secure);
    const follow = new Follow(routesOf(etcd));
    const lock = new EtcdFailoverLock(etcd, '/master', new FakeLog(), 20_000);
    const held = await lock.acquire(holder, forever);
    await eventually(() => follow.address !== undefined);
    // etcd keeps auth tokens only in memory, so a restart invalidates them.
    await servers.member(0).terminate();
    await servers.startAll();
    const { revision } = await etcd.get('/master', forever);
    const other = connect(servers, secure);
    await other.put('/master', first, forever);
    await eventually(() => follow.address === first && follow.last?.kind === 'route');
    await other.put('/master', second, forever);
    await eventually(() => follow.address === second);
    assert.ok((await etcd.put('/master', first, forever)) > revision);
    await eventually(() => follow.address === first);
    assert.ok(!held.lost.aborted);
    await held.release(forever);
    await follow.stop();
  });

  it('a write that is retried with a new auth token is applied only once', async () => {
    const etcd = connect(servers, secure);
    const reading = await routesOf(etcd).read(forever);
    assert.ok(reading.kind === 'route');
    // The version of a key counts the writes to this key.
    const writes = async (): Promise<number> => {
      const json = await servers.etcdctl(['--user=root:secret', 'get', '/master', '--write-out=json']);
      return Number(/"version":(\d+)/.exec(json)?.[1] ?? assert.fail(json));
    };
    const writesBefore = await writes();
    await servers.member(0).terminate();
    await servers.startAll();
    const outcome = await routesOf(etcd).publish(second, reading.route.revision, forever);
    assert.equal(outcome.kind, 'published');
    assert.equal(await writes(), writesBefore + 1);
  });

  it('a client keeps watching the route after its etcd role was revoked and granted again', async () => {
    const etcd = connect(servers, secure);
    const log = new FakeLog();
    const follow = new Follow(routesOf(etcd, log, 100));
    await eventually(() => follow.last !== undefined);
    await servers.etcdctl(['user', 'revoke-role', 'pgcm', 'pgcm'], { user: root });
    await eventually(() => log.lines.some((line) => String(line['error']).includes('permission denied')));
    await servers.etcdctl(['user', 'grant-role', 'pgcm', 'pgcm'], { user: root });
    const value = follow.address === first ? second : first;
    await servers.etcdctl(['put', '/master', value], { user: root });
    await eventually(() => follow.address === value);
    await follow.stop();
  });

  for (const [name, change, says] of [
    ['a wrong password', { auth: { user: 'pgcm', password: 'wrong' } }, /authentication failed/],
    ['no user', { auth: undefined }, /permission denied/],
    [
      'no client certificate',
      { tls: { cert: undefined, key: undefined } },
      /no connection: |certificate|alert|ECONNRESET/,
    ],
    ['no CA', { tls: { ca: undefined } }, /unable to verify|self.signed|local issuer/],
  ] as const) {
    it(`the error explains the problem: ${name}`, async () => {
      const tls = 'tls' in change ? { ...secure.tls, ...change.tls } : secure.tls;
      const etcd = connect(servers, { ...secure, ...change, tls });
      await assert.rejects(routesOf(etcd).read(forever), (error) => {
        assert.ok(hasCode(error, 'unavailable'), describeError(error));
        assert.ok(error.message.includes(servers.member(0).url));
        assert.match(error.message, says);
        assert.doesNotMatch(error.message, /moves|wrong$/);
        return true;
      });
      etcd.close();
    });
  }

  it('the error explains the problem: missing permissions', async () => {
    const etcd = connect(servers, { ...secure, namespace: '/elsewhere' });
    await assert.rejects(routesOf(etcd).read(forever), /get \/master: .*permission denied/);
    await assert.rejects(routesOf(etcd).publish(first, 0n, forever), (error) =>
      hasCode(error, 'unavailable'),
    );
  });
});

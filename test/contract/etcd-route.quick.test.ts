import assert from 'node:assert/strict';
import { after, afterEach, before, describe, it } from 'node:test';
import { allowedBy } from '../../src/config/network-kinds.js';
import { parseAddress } from '../../src/domain/address.js';
import { hasCode } from '../../src/domain/errors.js';
import { events } from '../../src/domain/events.js';
import { EtcdRouteStore } from '../../src/adapters/etcd/stores/cluster/route-store.js';
import { FakeLog } from '../fakes/log.js';
import { eventually, stays } from '../support/eventually.js';
import { EtcdServers } from './etcd-server.js';
import { closeClients, connect, Follow, forever, routesOf } from './etcd-support.js';

const first = parseAddress('10.77.0.11');
const second = parseAddress('10.77.0.12');

/** The route is the address of the primary, as published in etcd. */
describe('the route in etcd', () => {
  let servers: EtcdServers;
  before(async () => (servers = await EtcdServers.start()));
  after(() => servers.stop());
  afterEach(async () => {
    closeClients();
    await servers.etcdctl(['del', '', '--from-key=true']);
  });

  it('can be replaced only if the writer knows the current revision of the route', async () => {
    const etcd = connect(servers);
    const routes = routesOf(etcd);
    assert.deepEqual(await routes.read(forever), { kind: 'missing', revision: 0n });
    const published = await routes.publish(first, 0n, forever);
    assert.ok(published.kind === 'published');
    assert.deepEqual(await routes.read(forever), {
      kind: 'route',
      route: { address: first, revision: published.revision },
    });
    assert.equal(await servers.etcdctl(['get', '/master', '--print-value-only']), '10.77.0.11\n');

    assert.deepEqual(await routes.publish(second, 0n, forever), { kind: 'changed' });
    const again = await routes.publish(second, published.revision, forever);
    assert.ok(again.kind === 'published' && again.revision > published.revision);
    assert.deepEqual(await routes.publish(first, published.revision, forever), { kind: 'changed' });
    assert.equal(await servers.etcdctl(['get', '/master', '--print-value-only']), '10.77.0.12\n');
  });

  it('is stored under a key that begins with the configured etcd namespace', async () => {
    const etcd = connect(servers, { namespace: '/site-a' });
    const follow = new Follow(routesOf(etcd));
    await routesOf(etcd).publish(first, 0n, forever);
    assert.equal(await servers.etcdctl(['get', '/site-a/master', '--print-value-only']), '10.77.0.11\n');
    await eventually(() => follow.address === first);
    await servers.etcdctl(['put', '/site-a/master', second]);
    await eventually(() => follow.address === second);
    await follow.stop();
  });

  it('follow() immediately reports each creation, update and deletion of the route key', async () => {
    const etcd = connect(servers);
    const log = new FakeLog();
    const follow = new Follow(routesOf(etcd, log));
    await eventually(() => follow.last?.kind === 'missing');
    await servers.etcdctl(['put', '/master', first]);
    await eventually(() => follow.address === first);
    await servers.etcdctl(['put', '/master', second]);
    await eventually(() => follow.address === second);
    await servers.etcdctl(['del', '/master']);
    await eventually(() => follow.last?.kind === 'missing');
    await servers.etcdctl(['put', '/master', first]);
    await eventually(() => follow.address === first);
    assert.deepEqual(
      follow.readings.map(({ kind }) => kind),
      ['missing', 'route', 'route', 'missing', 'route'],
    );
    const revisions = follow.readings.flatMap((r) => (r.kind === 'route' ? [r.route.revision] : []));
    assert.deepEqual(
      revisions,
      [...revisions].sort((a, b) => Number(a - b)),
    );
    assert.equal(log.of(events.watchStart).length, 1);
    assert.equal(log.of(events.pollMissingEtcdValue).length, 2);
    await follow.stop();
  });

  for (const [name, value] of [
    ['a host name', 'pg01'],
    ['an empty value', ''],
    ['a newline after the address', '10.77.0.11\n'],
    ['a second line', '10.77.0.11\nport = 1'],
    ['a multicast address', '224.0.0.1'],
    ['0.0.0.0', '0.0.0.0'],
    ['a megabyte of text', 'x'.repeat(1_000_000)],
  ] as const) {
    it(`is refused and logged if its value is ${name}`, async () => {
      const etcd = connect(servers);
      const log = new FakeLog();
      const routes = routesOf(etcd, log);
      const follow = new Follow(routes);
      await eventually(() => follow.last?.kind === 'missing');
      const revision = await etcd.put('/master', value, forever);
      await eventually(() => follow.last?.kind === 'bad');
      const reading = await routes.read(forever);
      assert.ok(reading.kind === 'bad' && reading.revision === revision);
      assert.ok(reading.why.length < 200, reading.why);
      assert.equal(log.of(events.badValue).length, 1);
      // A publisher can replace an invalid value like any other value.
      assert.equal((await routes.publish(first, revision, forever)).kind, 'published');
      await eventually(() => follow.address === first);
      await follow.stop();
      etcd.close();
    });
  }

  it('is refused and logged if the option route-allow does not allow its address', async () => {
    const etcd = connect(servers);
    const options = { key: '/master', pollInterval: 60_000, getTimeout: 5_000 };
    const log = new FakeLog();
    const routes = new EtcdRouteStore(etcd, { ...options, allows: allowedBy(['10.77.0.0/24']) }, log);
    const follow = new Follow(routes);
    await etcd.put('/master', '203.0.113.1', forever);
    await eventually(() => follow.last?.kind === 'bad');
    assert.match(
      String(log.of(events.badValue)[0]?.['error']),
      /route-allow does not allow the address 203\.0\.113\.1/,
    );
    await etcd.put('/master', first, forever);
    await eventually(() => follow.address === first);
    await follow.stop();
  });

  it('can still be watched after etcd has compacted its history', async () => {
    const etcd = connect(servers);
    const log = new FakeLog();
    await etcd.put('/master', first, forever);
    const revision = await etcd.put('/master', first, forever);
    await servers.etcdctl(['compact', String(revision)]);
    const late = await etcd.watch({ range: { key: '/master' }, from: 1n }, () => undefined, forever);
    assert.match((await late.ended).message, /already compacted its history before revision \d+/);

    const follow = new Follow(routesOf(etcd, log));
    await eventually(() => log.of(events.watchStart).length === 1);
    await servers.member(0).kill();
    await servers.startAll();
    const written = JSON.parse(await servers.etcdctl(['put', '/master', second, '-w', 'json'])) as {
      header: { revision: number };
    };
    await servers.etcdctl(['compact', String(written.header.revision)]);
    await eventually(() => follow.address === second);
    await servers.etcdctl(['put', '/master', first]);
    await eventually(() => follow.address === first);
    await follow.stop();
  });

  it('follow() ignores a polled value if its watch has already delivered a newer one', async () => {
    const etcd = connect(servers);
    const follow = new Follow(routesOf(etcd, new FakeLog(), 5));
    for (let i = 0; i < 50; i += 1) await etcd.put('/master', i % 2 === 0 ? first : second, forever);
    await eventually(() => follow.address === second);
    const revisions = follow.readings.flatMap((r) => (r.kind === 'route' ? [r.route.revision] : []));
    assert.ok(revisions.every((revision, i) => i === 0 || revision > (revisions[i - 1] ?? 0n)));
    await stays(() => follow.address === second, 50);
    await follow.stop();
  });

  it('follow() returns when its signal is aborted, and reports nothing after that', async () => {
    const etcd = connect(servers);
    const follow = new Follow(routesOf(etcd));
    await eventually(() => follow.last !== undefined);
    await follow.stop();
    const before = follow.readings.length;
    await servers.etcdctl(['put', '/master', first]);
    await stays(() => follow.readings.length === before, 100);
  });

  it('follow() rethrows an error from its callback', async () => {
    const etcd = connect(servers);
    const routes = routesOf(etcd);
    const failing = routes.follow((reading) => {
      if (reading.kind === 'route') throw new Error('the reader is broken');
    }, forever);
    const failed = assert.rejects(failing, /the reader is broken/);
    await servers.etcdctl(['put', '/master', first]);
    await failed;
  });

  it('read() fails with a clear error if its signal is aborted or the etcd client is closed', async () => {
    const etcd = connect(servers);
    await assert.rejects(routesOf(etcd).read(AbortSignal.abort()), (error) => hasCode(error, 'aborted'));
    etcd.close();
    await assert.rejects(routesOf(etcd).read(forever), (error) => {
      assert.ok(hasCode(error, 'unavailable', 'aborted'));
      assert.match(
        error.message,
        /^etcd \(http:\/\/127\.0\.0\.1:\d+\): get \/master: the etcd client is closed$/,
      );
      return true;
    });
  });
});

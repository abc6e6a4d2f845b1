import assert from 'node:assert/strict';
import { after, afterEach, before, beforeEach, describe, it } from 'node:test';
import type { EntitlementReading } from '../../src/domain/replication/entitlement.js';
import { events } from '../../src/domain/events.js';
import type { Etcd } from '../../src/adapters/etcd/client/client.js';
import { keys } from '../../src/adapters/etcd/stores/keys.js';
import { EtcdEntitlementStore } from '../../src/adapters/etcd/stores/cluster/entitlement-store.js';
import {
  EtcdProxyRegistry,
  proxyRegistration,
} from '../../src/adapters/etcd/stores/cluster/proxy-registry.js';
import { RouteApplier } from '../../src/proxy/routing/route-applier.js';
import { untilAborted } from '../../src/util/time/deadline.js';
import { runServices, type Service } from '../../src/util/tasks/service-group.js';
import { ClusterWatch } from '../../src/member/observe/cluster-watch.js';
import { Publisher } from '../../src/member/publish/publisher.js';
import { FakeBouncer } from '../fakes/bouncer.js';
import { FakeConfig } from '../fakes/bouncer-config.js';
import { FakeLog } from '../fakes/log.js';
import { FakeManager, healthyTopology } from '../fakes/manager.js';
import { proxyOf } from '../fakes/proxies.js';
import { FakeViews } from '../fakes/views.js';
import { eventually } from '../support/eventually.js';
import { EtcdServers } from './etcd-server.js';
import { closeClients, connect, forever, routesOf } from './etcd-support.js';

const [PG01, PG02, PG03] = ['10.77.0.11', '10.77.0.12', '10.77.0.13'] as const;

/** The route is the address of the primary, as published in etcd. `supervise` writes it, and each proxy follows it. */
describe('when etcd is restored from a backup while the daemons run', () => {
  let servers: EtcdServers;
  let log: FakeLog;
  let stop: AbortController;
  let running: Promise<unknown>[];
  before(async () => (servers = await EtcdServers.start()));
  after(() => servers.stop());
  beforeEach(() => {
    log = new FakeLog();
    stop = new AbortController();
    running = [];
  });
  afterEach(async () => {
    stop.abort();
    await Promise.all(running);
    closeClients();
    await servers.etcdctl(['del', '', '--from-key=true']);
  });

  const run = (service: Service): void => void running.push(runServices([service], stop.signal));
  const key = async (name = '/master'): Promise<string> =>
    (await servers.etcdctl(['get', name, '--print-value-only'])).trim();
  /** Writes a key `count` times, so that the revision of etcd increases. */
  const write = async (count: number): Promise<void> => {
    for (let i = 0; i < count; i += 1) await servers.etcdctl(['put', '/other', String(i)]);
  };

  /** Starts a proxy with its own connection to etcd. */
  function startProxy(config: FakeConfig): RouteApplier {
    const bouncer = new FakeBouncer();
    bouncer.file = config.read;
    const proxy = new RouteApplier({
      routes: routesOf(connect(servers), log),
      bouncers: [bouncer],
      config,
      views: new FakeViews(),
      log,
      retryInterval: 20,
      lookInterval: 20,
    });
    run(proxy);
    return proxy;
  }

  /** Starts the part of supervise that publishes the route, with its own connection to etcd. */
  function startSupervise(manager: FakeManager, etcd = connect(servers)): void {
    const routes = routesOf(etcd, log);
    const publisher = new Publisher({
      manager,
      cluster: new ClusterWatch(manager),
      routes,
      writer: {
        write: ({ address, expected }, _sight, signal) => routes.publish(address, expected, signal),
        observe: () => undefined,
      },
      log,
      retryInterval: 50,
      etcdTimeout: 3_000,
    });
    run(publisher);
  }
  const moveTo = (manager: FakeManager, name: string): void => {
    manager.topology = { ...healthyTopology(), primary: { kind: 'one', name } };
  };

  it('the proxy keeps following the current primary, and never applies the stale route from the backup', async () => {
    const manager = new FakeManager();
    manager.local = 'pg03';
    startSupervise(manager);
    const config = new FakeConfig();
    const proxy = startProxy(config);
    const leadsTo = (address: string): boolean =>
      proxy.state.kind === 'applied' && proxy.state.route.address === address;
    await eventually(() => leadsTo(PG01));
    const backup = await servers.save();
    // Advance etcd's revision before the move to pg02. The route to pg02 then has a higher revision than any route
    // that is written after the restore. The proxy must accept those later routes anyway.
    await write(20);
    moveTo(manager, 'pg02');
    await eventually(() => leadsTo(PG02));

    await servers.restore(backup);
    await eventually(async () => (await key()) === PG02);
    await eventually(() => log.of(events.etcdRestored).length >= 2, {
      what: 'the proxy and supervise have logged that etcd was restored',
    });
    moveTo(manager, 'pg03');
    await eventually(() => leadsTo(PG03));
    assert.deepEqual(config.writes, [PG01, PG02, PG03], 'clients must never go back to an old primary');
  });

  it('the proxy accepts a restored route that has the same address but a lower revision', async () => {
    await write(20);
    await servers.etcdctl(['put', '/master', PG01]);
    const config = new FakeConfig();
    const proxy = startProxy(config);
    await eventually(() => proxy.state.kind === 'applied');
    const backup = await servers.save();
    const published = proxy.published?.revision ?? 0n;
    await servers.etcdctl(['put', '/master', PG02]);
    await servers.etcdctl(['put', '/master', PG01]);
    await eventually(() => proxy.verified.value?.route.revision === published + 2n);
    await servers.restore(backup);
    await eventually(() => proxy.verified.value?.route.revision === published);
    await servers.etcdctl(['put', '/master', PG02]);
    await eventually(() => proxy.verified.value?.route.address === PG02);
  });

  it('refuses a watch that starts beyond the next revision of etcd, because that watch would miss changes', async () => {
    const etcd = connect(servers);
    const range = { key: '/master' };
    const { revision } = await etcd.read(range, forever);
    const ignore = (): void => undefined;
    await assert.rejects(etcd.watch({ range, from: revision + 2n }, ignore, forever), /etcd was restored/);
    (await etcd.watch({ range, from: revision + 1n }, ignore, forever)).close();
  });

  it('a proxy that is missing from the backup registers itself again', async () => {
    await servers.etcdctl(['put', '/other', 'x']);
    const backup = await servers.save();
    await write(5);
    const etcd = connect(servers);
    const registration = proxyRegistration(etcd, { id: 'app01', host: 'app01' }, log);
    run(registration);
    registration.set(proxyOf('app01'));
    const registry = new EtcdProxyRegistry(
      connect(servers),
      { pollInterval: 60_000, getTimeout: 3_000 },
      log,
    );
    const isThere = async (): Promise<boolean> =>
      (await registry.list(forever)).proxies.length === 1 && (await registry.seen(forever)).length === 1;
    await eventually(isThere);
    await servers.restore(backup);
    await eventually(isThere, { limit: 20_000 });
  });

  it('a proxy overwrites its registration if the backup contains an older version', async () => {
    const etcd = connect(servers);
    const registration = proxyRegistration(etcd, { id: 'app01', host: 'app01' }, log);
    run(registration);
    const state = proxyOf('app01');
    registration.set(state);
    await eventually(async () => (await key(`${keys.proxies}app01`)) !== '');
    const backup = await servers.save();
    registration.set({ ...state, error: 'newer' });
    const isNewer = async (): Promise<boolean> => (await key(`${keys.proxies}app01`)).includes('newer');
    await eventually(isNewer);
    await servers.restore(backup);
    await eventually(isNewer);
  });

  it('a proxy overwrites the stale registration from the backup, even if its watch was silent before the restore', async () => {
    const { etcd, end } = withSilentWatch(servers);
    const registration = proxyRegistration(etcd, { id: 'app01', host: 'app01' }, log);
    run(registration);
    const state = proxyOf('app01');
    registration.set(state);
    await eventually(async () => (await key(`${keys.proxies}app01`)) !== '');
    const backup = await servers.save();
    registration.set({ ...state, error: 'newer' });
    const isNewer = async (): Promise<boolean> => (await key(`${keys.proxies}app01`)).includes('newer');
    await eventually(isNewer);
    await servers.restore(backup);
    end();
    await eventually(isNewer);
  });

  it('supervise republishes the route even if its watch delivered no events before the restore', async () => {
    await servers.etcdctl(['put', '/master', PG02]);
    const backup = await servers.save();
    const { etcd, end } = withSilentWatch(servers);
    const manager = new FakeManager();
    manager.local = 'pg01';
    startSupervise(manager, etcd);
    const isRight = async (): Promise<boolean> => (await key()) === PG01;
    await eventually(isRight);
    await servers.restore(backup);
    end();
    await eventually(isRight);
  });

  it('watchers accept the restored entitlement record, although they have seen a newer one', async () => {
    const store = new EtcdEntitlementStore(
      connect(servers),
      { pollInterval: 60_000, getTimeout: 3_000 },
      log,
    );
    const readings: EntitlementReading[] = [];
    running.push(store.follow((reading) => readings.push(reading), stop.signal));
    await servers.etcdctl(['put', keys.entitlement, 'old']);
    await eventually(() => readings.at(-1)?.kind === 'bad');
    const old = readings.at(-1);
    const backup = await servers.save();
    await servers.etcdctl(['put', keys.entitlement, 'new']);
    await eventually(() => (readings.at(-1)?.revision ?? 0n) > (old?.revision ?? 0n));
    await servers.restore(backup);
    // Watchers ignore a record if they have already seen a higher revision. So the store must first report the record
    // as missing, which makes the watchers forget the higher revision. Then the store delivers the restored record.
    await eventually(
      () => readings.at(-2)?.kind === 'missing' && readings.at(-1)?.revision === old?.revision,
    );
  });
});

/**
 * Returns an etcd client whose watches deliver no events. Calling end() makes these watches fail. Watches opened after
 * end() work normally.
 */
function withSilentWatch(servers: EtcdServers): { readonly etcd: Etcd; readonly end: () => void } {
  const etcd = connect(servers);
  const open = etcd.watch.bind(etcd);
  const ended = new AbortController();
  etcd.watch = async (...args) => {
    if (ended.signal.aborted) return open(...args);
    await untilAborted(ended.signal);
    throw new Error('etcd is gone');
  };
  return { etcd, end: () => ended.abort() };
}

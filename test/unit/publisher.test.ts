import assert from 'node:assert/strict';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { PgcmError } from '../../src/domain/errors.js';
import { events } from '../../src/domain/events.js';
import { ClusterWatch } from '../../src/member/observe/cluster-watch.js';
import { WatchedPromotion } from '../../src/member/publish/decision.js';
import { Publisher, type RouteWriter } from '../../src/member/publish/publisher.js';
import { monotonic } from '../../src/util/time/clock.js';
import { FakeLog } from '../fakes/log.js';
import { healthyTopology, member, PolledManager } from '../fakes/manager.js';
import { FakeRoutes } from '../fakes/routes.js';
import { eventually, stays } from '../support/eventually.js';
import { blockFor, useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

/**
 * What the words in these tests mean:
 * - The route: the primary's address, as stored in etcd.
 * - The publisher: the part of `pgcm supervise` that writes the route.
 * - To publish a promotion: to set the route to the address of the promoted node.
 * - A view: one answer of the cluster manager (Pacemaker, Patroni or pgcm itself), with the state of all members.
 * - The entitlement record: a key in etcd. A promotion is "confirmed" when this record names the new primary. The
 *   record exists only in a native cluster, or with pgcm's own resource agent.
 */
describe('the publisher of the route', () => {
  let manager: PolledManager;
  let routes: FakeRoutes;
  let log: FakeLog;
  let record: { exists: boolean; claimedByUs: boolean; confirmsUs: boolean };
  let role: { promotedSince: number | undefined; settle: () => void };
  let observed: string[];
  let write: RouteWriter['write'];
  let pollInterval: number;
  let stop: AbortController;
  let running: Promise<void>;
  let cluster: ClusterWatch;
  let publisher: Publisher;

  function start(local: string): void {
    manager.local = local;
    manager.pollInterval = pollInterval;
    cluster = new ClusterWatch(manager);
    publisher = new Publisher({
      manager,
      cluster,
      routes,
      writer: {
        write: (...given) => write(...given),
        observe: ({ wanted }) => observed.push(wanted.kind),
      },
      promotion: new WatchedPromotion(role, record),
      log,
      retryInterval: 20,
      etcdTimeout: 200,
    });
    running = publisher.run(stop.signal);
  }

  beforeEach(() => {
    manager = new PolledManager();
    routes = new FakeRoutes();
    // The publisher uses the clock to tell whether a view is newer than a reading. So a reading must take some time.
    const follow = routes.follow.bind(routes);
    routes.follow = (onReading, signal) =>
      follow((reading) => {
        onReading(reading);
        blockFor(1);
      }, signal);
    log = new FakeLog();
    role = { promotedSince: undefined, settle: () => (role.promotedSince = undefined) };
    record = { exists: false, claimedByUs: false, confirmsUs: false };
    observed = [];
    write = ({ address, expected }) => routes.publish(address, expected);
    pollInterval = 20;
    stop = new AbortController();
  });
  afterEach(async () => {
    stop.abort();
    await running;
  });

  const published = (): string | undefined =>
    routes.reading.kind === 'route' ? routes.reading.route.address : undefined;

  it('on the primary, publishes the route immediately and only once', async () => {
    start('pg01');
    await eventually(() => published() === '10.77.0.11');
    const looks = manager.looks;
    await eventually(() => manager.looks > looks + 5);
    assert.deepEqual(routes.published, ['10.77.0.11']);
  });

  it('on a standby, waits a while before it corrects a wrong route', async () => {
    routes.put('10.77.0.13');
    start('pg02');
    const looks = manager.looks;
    await eventually(() => manager.looks > looks + 5);
    assert.equal(published(), '10.77.0.13', 'a standby must not correct the route this early');
    await eventually(() => published() === '10.77.0.11');
  });

  it('suggests a restore only if the store keeps refusing for longer than a view can lag', async () => {
    write = () => Promise.resolve({ kind: 'refused', why: 'the published topology is later' });
    start('pg01');
    await stays(() => log.of(events.publishError).length === 0, 9_000);
    await eventually(() => log.of(events.publishError).length > 0);
    assert.match(String(log.of(events.publishError)[0]?.['error']), /is later\. If you have restored/);
  });

  it('publishes the route again if its key was deleted by hand', async () => {
    start('pg01');
    await eventually(() => published() === '10.77.0.11');
    routes.remove();
    await eventually(() => published() === '10.77.0.11');
  });

  it('publishes the route again after a restore of etcd, even if the restored address is correct', async () => {
    start('pg01');
    await eventually(() => published() === '10.77.0.11');
    routes.tell({ ...routes.reading, restored: true });
    await eventually(() => routes.published.length === 2);
    const looks = manager.looks;
    await eventually(() => manager.looks > looks + 5);
    assert.deepEqual(routes.published, ['10.77.0.11', '10.77.0.11']);
  });

  it('keeps the route, and logs each problem once: lost quorum, two primaries, a cluster manager timeout', async () => {
    start('pg01');
    await eventually(() => published() === '10.77.0.11');
    manager.topology = { ...healthyTopology(), quorum: false };
    await eventually(() => log.of(events.clusterManagerError).length === 1);
    manager.topology = { ...healthyTopology(), primary: { kind: 'several', names: ['pg01', 'pg02'] } };
    await eventually(() => log.of(events.clusterManagerError).length === 2);
    manager.failure = new PgcmError('timed-out', 'crm_mon: killed');
    await eventually(() => log.of(events.clusterManagerError).length === 3);
    assert.equal(published(), '10.77.0.11');
    manager.failure = undefined;
    manager.topology = { ...healthyTopology(), primary: { kind: 'one', name: 'pg02' } };
    await eventually(() => published() === '10.77.0.12');
    assert.equal(log.of(events.clusterManagerError).length, 3);
    assert.equal(log.of(events.publishRecovered).length, 1);
  });

  it('logs that etcd failed, and publishes when etcd is back', async () => {
    routes.failure = new PgcmError('unavailable', 'etcd is down');
    start('pg01');
    await eventually(() => log.of(events.publishError).length === 1);
    routes.failure = undefined;
    await eventually(() => published() === '10.77.0.11');
  });

  it('on a newly promoted node, publishes the route as soon as the old primary is demoted', async () => {
    routes.put('10.77.0.11');
    const members = [member('pg01', { role: 'unknown' }), member('pg02'), member('pg03')];
    manager.topology = { quorum: true, primary: { kind: 'none', why: 'nobody' }, members };
    start('pg02');
    role.promotedSince = monotonic();
    publisher.hurry();
    await stays(() => published() === '10.77.0.11', 100);
    manager.topology = {
      ...manager.topology,
      members: [member('pg01', { role: 'stopped' }), ...members.slice(1)],
    };
    await eventually(() => published() === '10.77.0.12');
    assert.equal(log.of(events.etcdUpdate)[0]?.['early'], true);
  });

  /**
   * Starts the publisher on pg02, which is about to be promoted. pg01 is already demoted. After a call to hold(),
   * requests for a view block until release() is called.
   */
  async function expectingPromotion(): Promise<{ hold: () => void; release: () => void }> {
    routes.put('10.77.0.11');
    const members = [member('pg01', { role: 'stopped' }), member('pg02'), member('pg03')];
    manager.topology = { quorum: true, primary: { kind: 'none', why: 'nobody' }, members };
    let gate: Promise<void> | undefined;
    let release = (): void => undefined;
    const look = manager.see.bind(manager);
    manager.see = async () => {
      const { topology } = manager;
      await gate;
      return gate === undefined ? look() : topology;
    };
    start('pg02');
    publisher.expectPromotion();
    await eventually(() => cluster.recent(100) !== undefined);
    return {
      hold: () => {
        gate = new Promise<void>((resolve) => (release = resolve));
      },
      release: () => release(),
    };
  }

  it('uses the last view to publish a promotion, and does not wait for a new view', async () => {
    const looks = await expectingPromotion();
    looks.hold();
    role.promotedSince = monotonic();
    publisher.hurry();
    await eventually(() => published() === '10.77.0.12');
    looks.release();
  });

  it('if the last view is too old, waits for a new view before it publishes a promotion', async () => {
    const looks = await expectingPromotion();
    looks.hold();
    await eventually(() => cluster.recent(600) === undefined);
    role.promotedSince = monotonic();
    publisher.hurry();
    await stays(() => published() === '10.77.0.11', 100);
    looks.release();
    await eventually(() => published() === '10.77.0.12');
  });

  it('publishes a confirmed promotion without waiting for a new view', async () => {
    pollInterval = 600_000;
    record.exists = true;
    record.claimedByUs = true;
    routes.put('10.77.0.11');
    start('pg02');
    await eventually(() => cluster.recent(60_000) !== undefined);
    const look = manager.see.bind(manager);
    let release = (): void => undefined;
    manager.see = () => new Promise((resolve) => (release = () => resolve(manager.topology)));
    publisher.expectPromotion();
    role.promotedSince = monotonic();
    publisher.hurry();
    await stays(() => published() === '10.77.0.11', 50);
    record.confirmsUs = true;
    publisher.hurry();
    await eventually(() => published() === '10.77.0.12');
    assert.equal(log.of(events.etcdUpdate)[0]?.['early'], true);
    manager.see = look;
    release();
  });

  it('publishes a confirmed promotion even if the newest attempt to get a view failed', async () => {
    record.exists = true;
    routes.put('10.77.0.11');
    start('pg02');
    await eventually(() => cluster.recent(1_000) !== undefined);
    manager.failure = new PgcmError('timed-out', 'crm_mon: no answer within 500ms');
    await eventually(() => log.of(events.clusterManagerError).length > 0);
    role.promotedSince = monotonic();
    record.confirmsUs = true;
    publisher.hurry();
    await eventually(() => published() === '10.77.0.12');
  });

  it('keeps tracking a promotion if the view that shows the new primary is older than the promotion', async () => {
    record.exists = true;
    manager.topology = { ...healthyTopology(), primary: { kind: 'one', name: 'pg02' } };
    pollInterval = 600_000;
    routes.put('10.77.0.11');
    start('pg02');
    role.promotedSince = monotonic() + 600_000;
    record.confirmsUs = true;
    await eventually(() => published() === '10.77.0.12');
    assert.notEqual(
      role.promotedSince,
      undefined,
      'the publisher must keep promotedSince until a newer view shows the promotion',
    );
  });

  it('the entitlement record alone is not enough to publish: pgcm must also see the promotion in PostgreSQL', async () => {
    routes.put('10.77.0.11');
    record = { exists: true, claimedByUs: false, confirmsUs: true };
    start('pg02');
    publisher.hurry();
    await stays(() => published() === '10.77.0.11', 100);
  });

  it('uses fast polling only while a promotion is expected', async () => {
    pollInterval = 600_000;
    start('pg02');
    await eventually(() => manager.looks >= 1);
    const { looks } = manager;
    await stays(() => manager.looks === looks, 200);
    assert.ok(
      publisher.expectPromotion(),
      'without an entitlement record, expectPromotion() must tell its caller to poll PostgreSQL',
    );
    await eventually(() => manager.looks > looks + 2, { limit: 2_000 });
  });

  it('needs no fast polling if there is an entitlement record, because the record shows the promotion', async () => {
    pollInterval = 600_000;
    record.exists = true;
    start('pg02');
    await eventually(() => manager.looks >= 1);
    const { looks } = manager;
    assert.ok(!publisher.expectPromotion());
    // The publisher requests one extra view when it first reads the route, hence the + 1. Fast polling requests
    // four views per second, so it would fail this check.
    await stays(() => manager.looks <= looks + 1, 800);
  });

  it('does not let a stale view overwrite a newer route', async () => {
    routes.put('10.77.0.11');
    // The first view names pg03 as the primary. Before this view arrives, the route changes to pg02. So the view is
    // already stale.
    const late = healthyTopology();
    manager.topology = { ...late, primary: { kind: 'one', name: 'pg03' } };
    manager.see = () => {
      manager.looks += 1;
      if (manager.looks === 1) routes.put('10.77.0.12');
      return Promise.resolve(
        manager.looks === 1 ? manager.topology : { ...late, primary: { kind: 'one', name: 'pg02' } },
      );
    };
    start('pg03');
    await eventually(() => manager.looks > 5);
    assert.deepEqual(routes.published, []);
    assert.equal(published(), '10.77.0.12');
  });

  it('on a former primary, does not point the route back to this node', async () => {
    role.promotedSince = monotonic();
    start('pg01');
    await eventually(() => published() === '10.77.0.11');
    // The primary has moved from pg01 to pg02, but the cluster manager does not show the move yet. The publisher runs
    // on pg01, and still remembers that pg01 was promoted. So it could mistake pg01 for the new primary.
    const members = [member('pg01'), member('pg02'), member('pg03')];
    manager.topology = { quorum: true, primary: { kind: 'none', why: 'nobody' }, members };
    routes.put('10.77.0.12');
    const looks = manager.looks;
    await eventually(() => manager.looks > looks + 3);
    assert.equal(published(), '10.77.0.12');
  });

  it('corrects a route that was overwritten while the publisher was waiting for a reply from etcd', async () => {
    const publish = routes.publish.bind(routes);
    routes.publish = async (address, expected) => {
      routes.publish = publish;
      const outcome = await publish(address, expected);
      // etcd has stored the publisher's write, but has not replied yet. Now another process overwrites the route.
      // The publisher sees the new route first, and the reply afterwards.
      routes.put('10.77.0.13');
      return outcome;
    };
    start('pg01');
    await eventually(() => routes.published.length === 2);
    assert.equal(published(), '10.77.0.11');
  });

  it('requests a second view if PostgreSQL changes its role while the first view is on its way', async () => {
    pollInterval = 600_000;
    const look = manager.see.bind(manager);
    start('pg02');
    await eventually(() => log.of(events.nodeChange).length === 1);
    const { looks } = manager;
    manager.see = async () => {
      manager.see = look;
      const seen = await look();
      // hurry() tells the publisher that PostgreSQL has changed its role.
      publisher.hurry();
      return seen;
    };
    routes.put('10.77.0.11');
    await eventually(() => manager.looks >= looks + 2);
  });

  it('throws when the etcd watch on the route fails', async () => {
    routes.follow = () => Promise.reject(new PgcmError('internal', 'the reader failed'));
    start('pg01');
    await assert.rejects(running, /the reader failed/);
    running = Promise.resolve();
  });

  it('logs no error if it is stopped while waiting for a view', async () => {
    manager.see = () =>
      new Promise((_, reject) =>
        stop.signal.addEventListener('abort', () => reject(new PgcmError('aborted', 'crm_mon: interrupted'))),
      );
    start('pg01');
    await eventually(() => routes.following === 1);
    stop.abort();
    await running;
    assert.deepEqual(log.of(events.clusterManagerError), []);
  });
});

import assert from 'node:assert/strict';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { parseAddress } from '../../src/domain/address.js';
import { isReportedUp } from '../../src/domain/cluster/published-topology.js';
import type { Topology, TopologyMember } from '../../src/domain/cluster/topology.js';
import type { PostgresInspection, WalSender } from '../../src/domain/checks/inspection.js';
import type { WantedRoute } from '../../src/member/publish/decision.js';
import { TopologyPublisher } from '../../src/member/publish/topology-publisher.js';
import { FakeLog } from '../fakes/log.js';
import { healthyTopology, member } from '../fakes/manager.js';
import { inspection } from '../fakes/node.js';
import { FakeRoutes } from '../fakes/routes.js';
import { FakeTopologies, topologyOf } from '../fakes/topologies.js';
import { eventually, stays } from '../support/eventually.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

const identifier = topologyOf().systemIdentifier;
const primary = (name: string, early = false): WantedRoute => ({ kind: 'primary', name, early });
const none: WantedRoute = { kind: 'keep', why: 'nobody is promoted' };
const never = new AbortController().signal;

const sender = (lag: number): WalSender => ({
  name: 'pg02',
  address: undefined,
  state: 'streaming',
  syncState: 'sync',
  lag,
  stale: undefined,
});

/**
 * A topology is the published state of the cluster: the primary, its timeline and all members. The route is the
 * published address of the primary.
 */
describe('the publisher of the topology', () => {
  let routes: FakeRoutes;
  let topologies: FakeTopologies;
  let postgresHere: { systemIdentifier: string | undefined; timeline: number | undefined };
  let senders: WalSender[];
  let received: Partial<PostgresInspection>;
  let local: string;
  let publisher: TopologyPublisher;
  let stop: AbortController;
  let running: Promise<void>;
  let writes: number;

  beforeEach(() => {
    routes = new FakeRoutes();
    topologies = new FakeTopologies(routes);
    postgresHere = { systemIdentifier: identifier, timeline: 1 };
    senders = [sender(0)];
    received = { inRecovery: true, receiving: true, timeline: 1 };
    local = 'pg01';
    writes = 0;
    const publish = topologies.publish.bind(topologies);
    topologies.publish = (...args) => {
      writes += 1;
      return publish(...args);
    };
    const { postgres } = inspection();
    assert.ok(postgres);
    publisher = new TopologyPublisher({
      topologies,
      routes,
      cluster: { known: (name) => parseAddress(`10.77.0.1${name.slice(-1)}`) },
      postgres: {
        senders: () => Promise.resolve(senders),
        inspect: () => Promise.resolve({ ...postgres, ...received }),
      },
      localName: () => Promise.resolve(local),
      local: postgresHere,
      log: new FakeLog(),
      etcdTimeout: 1_000,
    });
    stop = new AbortController();
    running = publisher.run(stop.signal);
  });
  afterEach(async () => {
    stop.abort();
    await running;
  });

  const see = (wanted: WantedRoute, topology: Topology = healthyTopology()): void =>
    publisher.observe({ topology, wanted });

  it('on the primary, publishes the topology and rewrites it only when it changes', async () => {
    see(primary('pg01'));
    await eventually(() => topologies.current !== undefined);
    const view = topologies.current;
    assert.equal(view?.timeline, 1);
    assert.deepEqual(
      view.members.map(({ name, address, role: does, syncState, lag, up }) => [
        name,
        address,
        does,
        syncState,
        lag,
        up,
      ]),
      [
        ['pg01', '10.77.0.11', 'primary', 'unknown', undefined, true],
        ['pg02', '10.77.0.12', 'standby', 'sync', 0, true],
        ['pg03', '10.77.0.13', 'standby', 'potential', undefined, true],
      ],
    );
    senders = [sender(1_000)];
    for (let looks = 0; looks < 5; looks += 1) {
      see(primary('pg01'));
      await new Promise((resolve) => setTimeout(resolve, 5));
    }
    assert.equal(writes, 1);
    const { members, ...rest } = healthyTopology();
    see(primary('pg01'), {
      ...rest,
      members: members.map((one) => ({ ...one, online: one.name !== 'pg03' })),
    });
    await eventually(() => topologies.current?.members[2]?.up === false);
  });

  describe('on a standby, once the primary counts as lost', () => {
    const isUpAfter = async (online: boolean, syncState: 'sync' | 'unknown', isNative = true) => {
      const members = [member('pg01', { role: 'unknown', online }), member('pg02', { syncState })];
      for (let looks = 0; looks < 10; looks += 1) {
        see(none, { ...healthyTopology(), members, ...(isNative && { silenceTimeout: 500 }) });
        await new Promise((resolve) => setTimeout(resolve, 500));
      }
      assert.equal(topologies.current?.primary.state, 'lost');
      return isReportedUp(topologies.current);
    };
    beforeEach(async () => {
      local = 'pg02';
      topologies.put(topologyOf('pg01'));
      see(primary('pg01'));
      await stays(() => writes === 0, 50);
    });

    it('tells the proxies that a primary without a report works, for as long as a standby streams', async () => {
      assert.equal(await isUpAfter(false, 'sync'), true);
      assert.equal(await isUpAfter(false, 'unknown'), false);
      assert.equal(await isUpAfter(false, 'sync'), true);
      assert.equal(writes, 3);
    });

    it('stops telling them so if one of the streaming standbys suspects a hang', async () => {
      const settlesAt = (isUp: boolean, third: Partial<TopologyMember>) => {
        const offline = member('pg01', { role: 'unknown', online: false });
        const members = [offline, member('pg02', { syncState: 'sync' }), member('pg03', third)];
        return eventually(() => {
          see(none, { ...healthyTopology(), members, silenceTimeout: 500 });
          return topologies.current?.primary.state === 'lost' && isReportedUp(topologies.current) === isUp;
        });
      };
      await settlesAt(true, { syncState: 'async' });
      await settlesAt(false, { syncState: 'async', suspectsHang: true });
      await settlesAt(true, { syncState: 'unknown', suspectsHang: true });
    });

    it('lets a primary that reports its own loss outweigh the streams', async () => {
      assert.deepEqual(
        [await isUpAfter(true, 'sync'), await isUpAfter(true, 'unknown'), writes],
        [false, false, 1],
      );
    });

    it('notices a report that returns, and does not say that this member is the primary', async () => {
      assert.deepEqual([await isUpAfter(false, 'sync'), await isUpAfter(true, 'sync')], [true, false]);
    });

    it('keeps the timeline and the members when the last stream ends', async () => {
      await isUpAfter(false, 'sync');
      const before = topologies.current?.members;
      const members = [
        member('pg01', { role: 'unknown', online: false }),
        member('pg02', { role: 'stopped' }),
      ];
      const data = { systemIdentifier: identifier, timeline: 2 };
      await eventually(() => {
        see(none, { ...healthyTopology(), members, data, silenceTimeout: 500 });
        return !isReportedUp(topologies.current);
      });
      assert.deepEqual([topologies.current?.timeline, topologies.current?.members], [1, before]);
    });

    it('does not count the streams that another cluster manager reports', async () => {
      assert.deepEqual(
        [await isUpAfter(false, 'sync', false), await isUpAfter(false, 'unknown', false), writes],
        [false, false, 1],
      );
    });
  });

  it('corrects a loss soon, also if it began before this process did', async () => {
    local = 'pg02';
    const lost = { ...topologyOf('pg01').primary, state: 'lost' as const };
    topologies.put({
      ...topologyOf('pg01'),
      primary: lost,
      silenceTimeout: 500,
      unreportedSince: lost.since,
    });
    const began = performance.now();
    await eventually(() => {
      see(none, { ...healthyTopology(), silenceTimeout: 500 });
      return !isReportedUp(topologies.current);
    });
    assert.ok(writes === 1 && performance.now() - began < 2_000);
  });

  it('ignores the mark of an earlier loss, which an earlier release has kept', () => {
    const lost = { ...topologyOf('pg01').primary, state: 'lost' as const };
    const unreportedSince = new Date(Date.parse(lost.since) - 1).toISOString();
    assert.ok(!isReportedUp({ ...topologyOf('pg01'), primary: lost, silenceTimeout: 500, unreportedSince }));
  });

  it('after a promotion, writes topology and route in one etcd transaction', async () => {
    topologies.put(topologyOf('pg01'));
    const expected = routes.put('10.77.0.11');
    local = 'pg02';
    postgresHere.timeline = 2;
    const topology: Topology = {
      quorum: true,
      primary: { kind: 'none', why: 'nobody' },
      members: [member('pg01', { role: 'stopped' }), member('pg02'), member('pg03')],
    };
    const change = { address: parseAddress('10.77.0.12'), expected };
    const outcome = await publisher.write(change, { topology, wanted: primary('pg02', true) }, never);
    assert.equal(outcome.kind, 'published');
    assert.equal(topologies.current?.primary.name, 'pg02');
    assert.deepEqual(
      topologies.current.members.map(({ role: does }) => does),
      ['stopped', 'primary', 'standby'],
    );
    assert.equal(routes.reading.kind === 'route' && routes.reading.route.address, '10.77.0.12');
  });

  it('publishes a promotion even if the cluster manager still reports the old timeline', async () => {
    topologies.put(topologyOf('pg01', { timeline: 1 }));
    const expected = routes.put('10.77.0.11');
    local = 'pg02';
    postgresHere.timeline = 2;
    const topology: Topology = { ...healthyTopology(), data: { systemIdentifier: identifier, timeline: 1 } };
    const change = { address: parseAddress('10.77.0.12'), expected };
    const outcome = await publisher.write(change, { topology, wanted: primary('pg02', true) }, never);
    assert.equal(outcome.kind, 'published');
    assert.equal(topologies.current?.timeline, 2);
  });

  it('never publishes a primary whose timeline is older than the published timeline', async () => {
    topologies.put(topologyOf('pg02', { timeline: 5 }));
    const expected = routes.put('10.77.0.12');
    const change = { address: parseAddress('10.77.0.11'), expected };
    const sight = { topology: healthyTopology(), wanted: primary('pg01') };
    assert.equal((await publisher.write(change, sight, never)).kind, 'refused');
    assert.equal(routes.reading.kind === 'route' && routes.reading.route.address, '10.77.0.12');
  });

  it('publishes the route without a topology if the local PostgreSQL has not answered yet', async () => {
    postgresHere.systemIdentifier = undefined;
    const change = { address: parseAddress('10.77.0.11'), expected: 0n };
    const sight = { topology: healthyTopology(), wanted: primary('pg01') };
    assert.equal((await publisher.write(change, sight, never)).kind, 'published');
    assert.equal(topologies.current, undefined);
  });

  it('updates the topology at once when the local primary dies or comes back', async () => {
    see(primary('pg01'));
    await eventually(() => topologies.current?.primary.state === 'up');
    publisher.onLost();
    await eventually(() => topologies.current?.primary.state === 'lost');
    assert.equal(topologies.current?.primary.name, 'pg01');
    const before = writes;
    publisher.onLost();
    await stays(() => writes === before, 50);
    see(primary('pg01'));
    await eventually(() => topologies.current?.primary.state === 'up');
  });

  it('does not mark the primary as lost when the local standby dies', async () => {
    topologies.put(topologyOf('pg01'));
    local = 'pg02';
    publisher.onLost();
    await stays(() => topologies.current?.primary.state === 'up', 50);
    assert.equal(writes, 0);
  });

  it("on a standby's node, marks the primary as lost only after a delay, and later publishes the new primary", async () => {
    topologies.put(topologyOf('pg01'));
    local = 'pg03';
    see(primary('pg01'));
    await new Promise((resolve) => setImmediate(resolve));
    const start = performance.now();
    const looking = setInterval(() => see(none), 20);
    try {
      await stays(() => topologies.current?.primary.state === 'up', 500);
      await eventually(() => topologies.current?.primary.state === 'lost');
      assert.ok(performance.now() - start >= 1_000);
      assert.equal(topologies.current?.primary.name, 'pg01');
    } finally {
      clearInterval(looking);
    }
    received = { ...received, timeline: 2 };
    const again = setInterval(() => see(primary('pg02')), 20);
    try {
      await eventually(() => topologies.current?.primary.name === 'pg02');
      assert.equal(topologies.current.timeline, 2);
    } finally {
      clearInterval(again);
    }
  });

  it('keeps a new primary marked as up even if the cluster manager has not noticed the promotion yet', async () => {
    topologies.put(topologyOf('pg01'));
    local = 'pg03';
    see(primary('pg01'));
    await new Promise((resolve) => setImmediate(resolve));
    const looking = setInterval(() => see(none), 20);
    try {
      await eventually(() => topologies.current?.primary.state === 'lost');
      topologies.put(topologyOf('pg02', { timeline: 2 }));
      await stays(() => topologies.current?.primary.state === 'up', 1_500);
    } finally {
      clearInterval(looking);
    }
  });

  it('does not publish anything without quorum', async () => {
    topologies.put(topologyOf('pg01'));
    local = 'pg03';
    const looking = setInterval(() => see(none, { ...healthyTopology(), quorum: false }), 20);
    try {
      await stays(() => topologies.current?.primary.state === 'up', 1_300);
    } finally {
      clearInterval(looking);
    }
  });
});

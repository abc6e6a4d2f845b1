import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { allowedBy } from '../../src/config/network-kinds.js';
import { parseAddress } from '../../src/domain/address.js';
import type { ClusterManager } from '../../src/domain/cluster/cluster.js';
import { nextHealth } from '../../src/domain/replication/replica-health.js';
import { routeView } from '../../src/domain/routing/route-view.js';
import { ClusterWatch } from '../../src/member/observe/cluster-watch.js';
import type { PublishedTopology } from '../../src/domain/cluster/published-topology.js';
import { revisionOf } from '../../src/domain/stores.js';
import { onlyToMembers } from '../../src/proxy/routing/member-routes.js';
import { FakeRoutes } from '../fakes/routes.js';
import { healthyTopology } from '../fakes/manager.js';
import { topologyOf } from '../fakes/topologies.js';

const never = new AbortController().signal;

describe('the option route-allow, which limits the addresses that clients can be sent to', () => {
  it('accepts IPv4 and IPv6 addresses and networks; an empty list allows every address', () => {
    const allows = allowedBy(['10.77.0.0/24', '192.0.2.7', '2001:db8::/64']);
    const allowed = ['10.77.0.12', '192.0.2.7', '2001:db8::1', '10.77.1.1', '192.0.2.8', '2001:db9::1'];
    assert.deepEqual(allowed.map(allows), [true, true, true, false, false, false]);
    assert.ok(allowedBy([])('203.0.113.1'));
    for (const wrong of ['10.0.0.0/33', '10.0.0/24', 'pg01', '10.0.0.0/', '::/129', '10.0.0.0/24/1', '']) {
      assert.throws(() => allowedBy([wrong]), Error, `"${wrong}" must be refused`);
    }
  });

  it('prevents `pgcm supervise` from publishing an address outside the list', async () => {
    const address = { pg01: '10.77.0.11', pg02: '203.0.113.1' } as const;
    const addresses = new Map(Object.entries(address).map(([name, at]) => [name, parseAddress(at)]));
    const manager: Pick<ClusterManager, 'follow'> = {
      follow: (onAttempt) => {
        onAttempt({ began: 0, kind: 'seen', view: { topology: healthyTopology(), addresses } });
        return Promise.resolve();
      },
    };
    const cluster = new ClusterWatch(manager, allowedBy(['10.77.0.0/24']));
    await cluster.follow(() => undefined, never);
    assert.deepEqual([cluster.known('pg01'), cluster.known('pg02')], ['10.77.0.11', undefined]);
    assert.throws(() => cluster.addressOf('pg02'), /pg02 has the address 203\.0\.113\.1.*route-allow/);
  });

  it('makes a proxy ignore a standby whose address is outside the list', () => {
    const topology = topologyOf('pg01');
    const view = routeView(
      parseAddress('10.77.0.11'),
      topology,
      nextHealth(topology, new Map(), 1, 0),
      'none',
      allowedBy(['10.77.0.11', '10.77.0.13']),
    );
    assert.deepEqual(
      view.replicas.map(({ name }) => name),
      ['pg03'],
    );
    assert.deepEqual(view.refused, ['pg02: route-allow does not allow its address 10.77.0.12']);
  });
});

describe('a proxy from pgcm init or pgcm join, without route-allow', () => {
  const member = '10.77.0.12';
  const stranger = '10.77.0.14';

  /** Returns the addresses that the proxy has got, and functions that play etcd's two watches. */
  function follow(): {
    got: string[];
    route: (address: string) => Promise<void>;
    topology: (one?: PublishedTopology) => Promise<void>;
  } {
    const got: string[] = [];
    const published = new FakeRoutes();
    let onTopology: (one: PublishedTopology | undefined) => void = () => undefined;
    const { routes, topologies } = onlyToMembers({
      routes: published,
      topologies: { follow: (listener) => Promise.resolve(void (onTopology = listener)) },
    });
    void topologies.follow(() => undefined, never);
    void routes.follow(
      (one) => one.kind !== 'missing' && got.push(one.kind === 'route' ? one.route.address : one.kind),
      never,
    );
    return {
      got,
      async route(address) {
        await published.publish(parseAddress(address), revisionOf(await published.read()));
        await setImmediate();
      },
      async topology(one) {
        onTopology(one);
        await setImmediate();
      },
    };
  }

  const withStranger = (): PublishedTopology => {
    const { members } = topologyOf();
    return topologyOf('pg01', {
      members: members.map((one, at) => (at === 1 ? { ...one, address: stranger } : one)),
    });
  };

  it('refuses an address that no member has, also right after its start', async () => {
    const { got, route, topology } = follow();
    await route(stranger);
    await topology(topologyOf());
    await route(member);
    await topology(withStranger());
    assert.deepEqual(got, ['bad', member]);
  });

  it('follows the members as they join and leave, whichever key arrives first', async () => {
    const { got, route, topology } = follow();
    await topology(topologyOf());
    await route(stranger);
    await topology(topologyOf());
    await topology(withStranger());
    await route(member);
    assert.deepEqual(got, ['bad', stranger, 'bad']);
  });

  it('follows every route while etcd has no topology, as after a recovery', async () => {
    const { got, route, topology } = follow();
    await topology(undefined);
    await route(stranger);
    assert.deepEqual(got, [stranger]);
  });
});

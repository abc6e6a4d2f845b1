import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { allowedBy } from '../../src/config/network-kinds.js';
import { parseAddress } from '../../src/domain/address.js';
import type { ClusterManager } from '../../src/domain/cluster/cluster.js';
import { nextHealth } from '../../src/domain/replication/replica-health.js';
import { routeView } from '../../src/domain/routing/route-view.js';
import { ClusterWatch } from '../../src/member/observe/cluster-watch.js';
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

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { sampleView } from '../../src/adapters/templates/template-names.js';
import { parseAddress } from '../../src/domain/address.js';
import type { PublishedTopology } from '../../src/domain/cluster/published-topology.js';
import type { EndpointApplier } from '../../src/proxy/endpoints/endpoint-applier.js';
import { ReadOnlyEndpoint } from '../../src/proxy/endpoints/read-only-endpoint.js';
import type { RouteState } from '../../src/proxy/routing/route-applier.js';
import { Latest } from '../../src/util/tasks/latest.js';
import { sleep } from '../../src/util/time/deadline.js';
import { FakeBouncer } from '../fakes/bouncer.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

for (const pausedFor of [400, 1_200]) {
  it(`the read-only endpoint lets the pooled one apply a route first, ${pausedFor} ms into a pause`, async (context) => {
    const stop = new AbortController();
    const routes = new Latest<RouteState>({ kind: 'waiting' });
    const pausing = new Latest(false);
    const apply = context.mock.fn(() => Promise.resolve());
    const applier: Partial<EndpointApplier> = { apply, reporting: (work) => work(), hasApplied: true };
    const running = new ReadOnlyEndpoint({
      applier: applier as EndpointApplier,
      bouncer: new FakeBouncer(),
      routes,
      topology: new Latest<PublishedTopology | undefined>(undefined),
      views: { of: () => sampleView() },
      pausing,
      ready: () => Promise.resolve(),
    }).run(stop.signal);
    try {
      await sleep(3_000, stop.signal);
      pausing.set(true);
      await sleep(pausedFor, stop.signal);
      apply.mock.resetCalls();
      routes.set({
        kind: 'applying',
        route: { address: parseAddress('127.0.0.9'), revision: 2n },
        attempt: 0,
      });
      await sleep(400, stop.signal);
      assert.equal(apply.mock.callCount(), 0);
      await sleep(200, stop.signal);
      assert.notEqual(apply.mock.callCount(), 0, 'a long pause does not delay it for good');
    } finally {
      stop.abort();
      await running;
    }
  });
}

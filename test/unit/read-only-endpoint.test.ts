import assert from 'node:assert/strict';
import { it, type TestContext } from 'node:test';
import { sampleView } from '../../src/adapters/templates/template-names.js';
import { parseAddress, type Address } from '../../src/domain/address.js';
import type { PublishedTopology } from '../../src/domain/cluster/published-topology.js';
import type { EndpointApplier } from '../../src/proxy/endpoints/endpoint-applier.js';
import { ReadOnlyEndpoint } from '../../src/proxy/endpoints/read-only-endpoint.js';
import type { RouteState } from '../../src/proxy/routing/route-applier.js';
import { Latest } from '../../src/util/tasks/latest.js';
import { sleep } from '../../src/util/time/deadline.js';
import { FakeBouncer } from '../fakes/bouncer.js';
import { useVirtualTime } from '../support/virtual-time.js';
import { WaitingClients } from '../../src/util/tasks/waiting-clients.js';
import { waitingWatch } from '../../src/proxy/holding/waiting-watch.js';

useVirtualTime();

const routeTo = (address: string): RouteState => ({
  kind: 'applying',
  route: { address: parseAddress(address), revision: 2n },
  attempt: 0,
});

async function pausedEndpoint(context: TestContext, pausedFor: number) {
  const stop = new AbortController();
  const wait = (ms: number): Promise<unknown> => sleep(ms, stop.signal);
  const signs = {
    routes: new Latest(routeTo('127.0.0.8')),
    topology: new Latest<PublishedTopology | undefined>(undefined),
    pausing: new Latest(false),
  };
  const views = { of: () => sampleView(), lastLost: new Latest<Address | undefined>(undefined) };
  const apply = context.mock.fn(() => Promise.resolve());
  const applier: Partial<EndpointApplier> = { apply, reporting: (work) => work(), hasApplied: true };
  const waitingClients = new WaitingClients();
  const endpoint = new ReadOnlyEndpoint({
    ...signs,
    applier: applier as EndpointApplier,
    bouncer: new FakeBouncer(),
    views,
    waitingClients,
    ready: () => Promise.resolve(),
  });
  const running = [waitingWatch(waitingClients, signs), endpoint].map((one) => one.run(stop.signal));
  context.after(() => {
    stop.abort();
    return Promise.all(running);
  });
  await wait(3_000);
  signs.pausing.set(true);
  await wait(pausedFor);
  apply.mock.resetCalls();
  return { ...signs, views, wait, apply, hasApplied: () => apply.mock.callCount() > 0 };
}

for (const pausedFor of [400, 1_200, 5_000]) {
  it(`the read-only endpoint lets the pooled one apply a route first, ${pausedFor} ms into a pause`, async (context) => {
    const { routes, wait, hasApplied } = await pausedEndpoint(context, pausedFor);
    routes.set(routeTo('127.0.0.9'));
    await wait(1_000);
    assert.equal(hasApplied(), false);
    await wait(1_100);
    assert.equal(hasApplied(), true, 'a long pause does not delay it for good');
  });
}

it('the read-only endpoint leaves a lost standby at once, also in a pause', async (context) => {
  const { views, topology, wait, hasApplied } = await pausedEndpoint(context, 100);
  views.of = () => sampleView({ replicas: [] });
  topology.set(undefined);
  await wait(1);
  assert.equal(hasApplied(), true);
});

it('the read-only endpoint leaves its only standby at once if that is silent, and returns at once', async (context) => {
  const { views, topology, wait, apply } = await pausedEndpoint(context, 100);
  views.of = () => sampleView({ replicas: [] });
  views.lastLost.set(parseAddress('127.0.0.2'));
  await wait(1);
  assert.equal(apply.mock.callCount(), 1);
  views.of = () => sampleView();
  topology.set(undefined);
  await wait(1);
  assert.equal(apply.mock.callCount(), 2);
});

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { events } from '../../src/domain/events.js';
import { TopologyFeed } from '../../src/proxy/routing/topology-feed.js';
import { FakeLog } from '../fakes/log.js';
import { FakeRoutes } from '../fakes/routes.js';
import { FakeTopologies, topologyOf } from '../fakes/topologies.js';

/** A topology is the published state of the cluster: the primary, its timeline and all members. */
describe('the topology that a proxy uses', () => {
  it('is the one that was published last, even after its key is deleted from etcd', async () => {
    const topologies = new FakeTopologies(new FakeRoutes());
    const log = new FakeLog();
    const feed = new TopologyFeed(topologies, log);
    const stop = new AbortController();
    const running = feed.run(stop.signal);
    assert.equal(feed.latest.value, undefined);
    const lost = topologyOf('pg01', {
      primary: { state: 'lost', name: 'pg01', since: '2026-01-01T00:00:00Z' },
    });
    topologies.put(topologyOf());
    topologies.put(lost);
    assert.deepEqual(feed.latest.value, lost);
    topologies.put(undefined);
    assert.deepEqual(feed.latest.value, lost);
    assert.equal(log.of(events.topologyKept).length, 1);
    stop.abort();
    await running;
  });

  it('after an etcd restore, `feed.latest` goes back to an older timeline, but `feed.newest` does not', async () => {
    const topologies = new FakeTopologies(new FakeRoutes());
    const feed = new TopologyFeed(topologies, new FakeLog());
    const stop = new AbortController();
    const running = feed.run(stop.signal);
    const newest = topologyOf('pg02', { timeline: 2 });
    const restored = topologyOf('pg01', { timeline: 1 });
    topologies.put(newest);
    topologies.put(restored);
    assert.deepEqual([feed.latest.value, feed.newest.value], [restored, newest]);
    const next = topologyOf('pg03', { timeline: 3 });
    topologies.put(next);
    assert.deepEqual(feed.newest.value, next);
    stop.abort();
    await running;
  });
});

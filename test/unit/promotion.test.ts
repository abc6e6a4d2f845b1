import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { run } from '../fakes/switchover-run.js';
import { FakeCluster, hang } from '../fakes/switchover.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

/** Simulates a promotion: the new primary accepts writes at once, but its address appears in etcd 100 ms later. */
function publishedLate(cluster: FakeCluster, onPublish: () => void): void {
  cluster.onMove = () => {
    cluster.primary = 'pg02';
    cluster.timeline += 1;
    setTimeout(() => {
      onPublish();
      cluster.routes.put(cluster.addressOf('pg02'));
    }, 100);
  };
}

describe('the wait for the new primary', () => {
  it('does not probe the target again if a probe succeeded just before the address was published', async () => {
    const cluster = new FakeCluster();
    publishedLate(cluster, () => cluster.faults.set('probe pg02', hang));
    const { status, message } = await run(cluster);
    assert.equal(status, 0, message);
  });

  it('is not delayed by an earlier probe that hangs', async () => {
    const cluster = new FakeCluster();
    cluster.faults.set('probe pg02', hang);
    publishedLate(cluster, () => cluster.faults.delete('probe pg02'));
    const started = performance.now();
    const { status, message } = await run(cluster);
    assert.equal(status, 0, message);
    assert.ok(
      performance.now() - started < 500,
      'the switchover must not wait until the hanging probe times out',
    );
  });

  it('does not end until the target is on a new timeline', async () => {
    const cluster = new FakeCluster();
    let isNew = false;
    const resumedEarly: boolean[] = [];
    cluster.faults.set('resume', () => Promise.resolve(void resumedEarly.push(!isNew)));
    cluster.onMove = () => {
      cluster.primary = 'pg02';
      cluster.routes.put(cluster.addressOf('pg02'));
      setTimeout(() => {
        isNew = true;
        cluster.timeline += 1;
      }, 100);
    };
    const { status, message } = await run(cluster);
    assert.equal(status, 0, message);
    assert.deepEqual(resumedEarly, [false, false, false]);
  });

  it('probes the target again if the last successful probe is too old', async () => {
    const cluster = new FakeCluster();
    const asked = (): number => cluster.deeds.filter((deed) => deed === 'probe pg02').length;
    let before = 0;
    cluster.onMove = () => {
      cluster.primary = 'pg02';
      cluster.timeline += 1;
      setTimeout(() => cluster.faults.set('probe pg02', hang), 50);
      setTimeout(() => {
        cluster.faults.delete('probe pg02');
        before = asked();
        cluster.routes.put(cluster.addressOf('pg02'));
      }, 800);
    };
    const { status, message } = await run(cluster);
    assert.equal(status, 0, message);
    assert.ok(asked() > before, 'the target must be probed again after its address was published');
  });
});

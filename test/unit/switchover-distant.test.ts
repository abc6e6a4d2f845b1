import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { EMPTY_SPEC, withMember } from '../../src/domain/operations/spec.js';
import type { SwitchoverReport } from '../../src/domain/cluster/switchover.js';
import type { SwitchoverOptions } from '../../src/operations/switchover/context.js';
import { errorsOf, leftovers, nothing, run } from '../fakes/switchover-run.js';
import { FakeCluster } from '../fakes/switchover.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

/** Every host has a proxy. */
function withProxies(): FakeCluster {
  const cluster = new FakeCluster();
  for (const name of ['app01', ...cluster.names]) cluster.join(name);
  for (const name of cluster.names) cluster.inspections.set(name, (found) => ({ ...found, proxy: name }));
  return cluster;
}

function switchOver(
  cluster: FakeCluster,
  withPriority0: string,
  options: Partial<SwitchoverOptions> = {},
): Promise<SwitchoverReport> {
  const spec = withMember(EMPTY_SPEC, withPriority0, { priority: 0 });
  const found = { members: [], reports: [], moves: [], maintenance: false, spec };
  return run(cluster, { ...cluster.context(options), coordination: { read: () => Promise.resolve(found) } });
}

/** Lets the proxy of pg03 notice the pause request only after `ms`. @returns who else was paused by then */
function delayPg03(cluster: FakeCluster, ms: number): Promise<readonly string[]> {
  cluster.deaf.add('pg03');
  return new Promise((resolve) => {
    const notice = (): void => {
      resolve([...cluster.paused]);
      cluster.deaf.delete('pg03');
      cluster.join('pg03');
    };
    const seen = new AbortController();
    void cluster.requests.follow((request) => {
      if (request?.phase !== 'pause' || seen.signal.aborted) return;
      seen.abort();
      setTimeout(notice, ms);
    }, seen.signal);
  });
}

describe('a switchover with a distant member of priority 0', () => {
  it("pauses the other clients only when that member's proxy has answered", async () => {
    const cluster = withProxies();
    const waiting = delayPg03(cluster, 400);
    const outcome = await switchOver(cluster, 'pg03');
    assert.equal(outcome.status, 0, outcome.message);
    assert.deepEqual(await waiting, []);
    const moved = cluster.deeds.findIndex((deed) => deed.startsWith('migrate'));
    const pauses = cluster.deeds.slice(0, moved).filter((deed) => deed.startsWith('pause'));
    assert.deepEqual(pauses, ['pause pg03', 'pause app01', 'pause pg01', 'pause pg02']);
    assert.deepEqual(leftovers(cluster), nothing);
  });

  it('pauses nobody else if that proxy never answers', async () => {
    const cluster = withProxies();
    cluster.deaf.add('pg03');
    const outcome = await switchOver(cluster, 'pg03');
    assert.equal(outcome.status, 4, outcome.message);
    assert.match(errorsOf(outcome), /that they had paused their clients: pg03;/);
    assert.ok(!cluster.deeds.some((deed) => deed.startsWith('pause')), cluster.deeds.join(', '));
    assert.deepEqual(leftovers(cluster), nothing);
  });

  it('gives both parts of the pause one pause-timeout together', async () => {
    const cluster = withProxies();
    void delayPg03(cluster, 400);
    const outcome = await switchOver(cluster, 'pg03', { force: true, pauseTimeout: 1_000 });
    assert.equal(outcome.status, 0, outcome.message);
    const [first, second] = cluster.requests.written.filter(({ phase }) => phase === 'pause');
    assert.equal(first?.timeout, 1_000);
    assert.ok(second !== undefined && second.timeout > 500 && second.timeout <= 600);
  });

  it('pauses all clients at once if the member of priority 0 is the old primary', async () => {
    const cluster = withProxies();
    const outcome = await switchOver(cluster, 'pg01');
    assert.equal(outcome.status, 0, outcome.message);
    assert.ok(cluster.requests.written.every(({ only }) => only === undefined));
  });
});

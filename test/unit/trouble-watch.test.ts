import assert from 'node:assert/strict';
import { afterEach, beforeEach, describe, it } from 'node:test';
import type { BouncerPool, PauseScope } from '../../src/domain/routing/bouncer.js';
import type { PublishedTopology } from '../../src/domain/cluster/published-topology.js';
import { TroubleWatch } from '../../src/proxy/holding/trouble-watch.js';
import { Latest } from '../../src/util/tasks/latest.js';
import { FakeBouncer } from '../fakes/bouncer.js';
import { topologyOf } from '../fakes/topologies.js';
import { eventually } from '../support/eventually.js';
import { useVirtualTime } from '../support/virtual-time.js';
import { poolRound } from '../../src/proxy/pools/pool-round.js';

useVirtualTime();

const lost = topologyOf('pg01', { primary: { state: 'lost', name: 'pg01', since: '2026-01-01T00:00:00Z' } });

function pool(database: string, clientsWaiting: number, servers: number): BouncerPool {
  return { database, user: 'app', clientsWaiting, servers, longestWait: 0, poolMode: undefined };
}

/** Whenever the proxy sees a sign of trouble, it probes the primary immediately. */
describe('signs of trouble with the primary', () => {
  let bouncers: readonly [FakeBouncer, FakeBouncer];
  let topology: Latest<PublishedTopology | undefined>;
  let follows: PauseScope;
  let isPaused: boolean;
  let suspicions: number;
  let stop: AbortController;
  let running: Promise<unknown>;

  beforeEach(() => {
    bouncers = [new FakeBouncer([], 'one'), new FakeBouncer([], 'two')];
    topology = new Latest<PublishedTopology | undefined>(undefined);
    follows = ['app'];
    isPaused = false;
    suspicions = 0;
    stop = new AbortController();
    const watch = new TroubleWatch({
      topology,
      bouncers,
      follows: () => follows,
      isPaused: () => isPaused,
      onTrouble: () => (suspicions += 1),
    });
    running = Promise.all([watch.run(stop.signal), poolRound([watch], 5).run(stop.signal)]);
  });
  afterEach(async () => {
    stop.abort();
    await running;
  });

  /** Waits until the second PgBouncer has received `times` more SHOW POOLS queries. */
  const looks = async (times = 3): Promise<void> => {
    const before = bouncers[1].count('SHOW POOLS');
    await eventually(() => bouncers[1].count('SHOW POOLS') >= before + times);
  };

  it('are not reported in a healthy cluster', async () => {
    topology.set(topologyOf());
    await looks();
    assert.equal(suspicions, 0);
  });

  it('include each update in etcd that shows the primary as lost', async () => {
    topology.set(topologyOf());
    topology.set(lost);
    await eventually(() => suspicions === 1);
    topology.set(topologyOf());
    await looks();
    assert.equal(suspicions, 1);
    topology.set(lost);
    await eventually(() => suspicions === 2);
  });

  it('include waiting clients of a pool that has no server connection, on any PgBouncer', async () => {
    bouncers[1].waiting = [pool('app', 0, 3), pool('app', 1, 0)];
    await eventually(() => suspicions > 1);
  });

  for (const [what, row] of [
    ['waiting clients of a pool that has a server connection', pool('app', 5, 1)],
    ['an idle pool with zero server connections', pool('app', 0, 0)],
    ['waiting clients of a PgBouncer database that does not point to the primary', pool('reports', 5, 0)],
  ] as const) {
    it(`do not include ${what}`, async () => {
      bouncers[0].waiting = [row];
      await looks();
      assert.equal(suspicions, 0);
    });
  }

  it('include waiting clients of any database if all PgBouncer databases point to the primary', async () => {
    follows = 'all';
    bouncers[0].waiting = [pool('reports', 5, 0)];
    await eventually(() => suspicions > 0);
  });

  it('do not include clients that wait because they are paused', async () => {
    isPaused = true;
    await looks(0);
    bouncers[0].waiting = [pool('app', 5, 0)];
    await new Promise((resolve) => setTimeout(resolve, 50));
    assert.equal(suspicions, 0);
    isPaused = false;
    await eventually(() => suspicions > 0);
  });

  it('are noticed on one PgBouncer although the other PgBouncer does not answer', async () => {
    bouncers[0].stop();
    bouncers[1].waiting = [pool('app', 5, 0)];
    await eventually(() => suspicions > 0);
  });
});

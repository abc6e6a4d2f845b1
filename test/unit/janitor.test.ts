import assert from 'node:assert/strict';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { PgcmError } from '../../src/domain/errors.js';
import { events } from '../../src/domain/events.js';
import type { FoundLock } from '../../src/domain/stores.js';
import { Janitor, UNNAMED } from '../../src/member/api/janitor.js';
import { FakeLog } from '../fakes/log.js';
import { FakeManager } from '../fakes/manager.js';
import { eventually, stays } from '../support/eventually.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

const held = (id: string | undefined): FoundLock => ({
  holder: id === undefined ? undefined : { id, host: 'h', pid: 1, since: '' },
  revision: 7n,
  key: '/master/1',
});

/**
 * A switchover takes the failover lock in etcd, and asks the cluster manager (such as Pacemaker) to move the primary.
 * If `pgcm failover` dies, a background task (the janitor) withdraws this move request. The lock and the request
 * normally contain the id of the switchover. But pgsql-cluster-manager (the predecessor of pgcm) uses no ids. A request
 * without an id is called "unnamed".
 */
describe('the janitor, which withdraws move requests left behind by dead switchovers', () => {
  let manager: FakeManager;
  let owner: FoundLock | undefined | PgcmError;
  let log: FakeLog;
  let looks: number;
  let stop: AbortController;
  let running: Promise<void>;

  beforeEach(() => {
    manager = new FakeManager();
    owner = undefined;
    log = new FakeLog();
    looks = 0;
    stop = new AbortController();
    const moves = manager.leftovers.bind(manager);
    manager.leftovers = () => {
      looks += 1;
      return moves();
    };
    const lock = {
      owner: () => (owner instanceof PgcmError ? Promise.reject(owner) : Promise.resolve(owner)),
    };
    running = new Janitor({ manager, lock, log, etcdTimeout: 1_000, interval: 20 }).run(stop.signal);
  });
  afterEach(async () => {
    stop.abort();
    await running;
  });

  it('withdraws the requests of switchovers that lost the lock, but not the request of the lock holder', async () => {
    owner = held('alive');
    manager.requests.push('dead', 'alive', 'dead-too');
    await eventually(() => manager.requests.length === 1);
    await stays(() => manager.requests.includes('alive'), 100);
    assert.equal(log.of(events.orphanedMove).length, 2);
    owner = undefined;
    await eventually(() => manager.requests.length === 0);
  });

  it('withdraws nothing while the lock cannot be read from etcd, and logs the error once', async () => {
    owner = new PgcmError('unavailable', 'etcd has no quorum');
    manager.requests.push('dead');
    await stays(() => manager.requests.length === 1, 100);
    assert.equal(log.of(events.orphanedMove).length, 1);
    owner = undefined;
    await eventually(() => manager.requests.length === 0);
  });

  it('does not mistake a switchover that has just begun for a dead switchover', async () => {
    const moves = manager.leftovers.bind(manager);
    manager.leftovers = async () => {
      const seen = await moves();
      owner = held('new');
      if (!manager.requests.includes('new')) manager.requests.push('new');
      return seen;
    };
    await eventually(() => looks > 3);
    assert.deepEqual(manager.requests, ['new']);
  });

  it('withdraws an unnamed request only at its second check after the lock is released', async () => {
    owner = held(undefined);
    manager.requests.push(UNNAMED);
    await stays(() => manager.requests.length === 1, 100);
    owner = undefined;
    const before = looks;
    await eventually(() => manager.requests.length === 0);
    assert.ok(
      looks >= before + 1,
      'an unnamed request must survive the first check by the janitor after the lock is released',
    );
    // Now a switchover with an id holds the lock. An unnamed request cannot come from this switchover, so the janitor
    // must withdraw the request.
    owner = held('alive');
    manager.requests.push(UNNAMED);
    await eventually(() => manager.requests.length === 0);
  });
});

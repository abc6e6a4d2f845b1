import assert from 'node:assert/strict';
import { it } from 'node:test';
import { EtcdLockView, type LockViewCalls } from '../../src/adapters/etcd/stores/switchover/lock-view.js';
import { monotonic } from '../../src/util/time/clock.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

const forever = new AbortController().signal;

/** A value that changes over time. `elapsed` is the time since the fake etcd was created, in ms. */
type Over<T> = (elapsed: number) => T;

/**
 * A fake etcd in which a switchover holds the failover lock. The switchover counts as alive while its process keeps
 * renewing the lock's lease.
 * @param remaining - Returns the lease's remaining TTL in ms, or undefined once the lease has expired.
 * @param term - Returns etcd's Raft term, a number that increases when etcd elects a new leader.
 */
function etcdWith(remaining: Over<number | undefined>, term: Over<bigint>): LockViewCalls {
  const begun = monotonic();
  const kv = { key: '/master/a', value: Buffer.alloc(0), createRevision: 7n, modRevision: 7n, lease: 10n };
  return {
    name: 'etcd',
    get: () => Promise.resolve({ kv, revision: 7n }),
    getPrefix: () => Promise.resolve({ kvs: [kv], revision: 7n }),
    leaseTimeToLive: () => {
      const elapsed = monotonic() - begun;
      const left = remaining(elapsed);
      return Promise.resolve(
        left === undefined ? undefined : { remaining: left, granted: 10_000, term: term(elapsed) },
      );
    },
    repeatableTxn: () => Promise.resolve({ succeeded: true, revision: 8n }),
  };
}

const outcomeOf = async (
  remaining: Over<number | undefined>,
  term: Over<bigint> = () => 2n,
): Promise<string> => {
  const view = new EtcdLockView(etcdWith(remaining, term), '/master');
  const found = await view.owner(forever);
  assert.ok(found);
  return await view.removeDead(found, forever);
};

it('a switchover counts as dead if etcd shows a TTL of 0 for 2 s, and then reports the lease as expired', async () => {
  assert.equal(await outcomeOf((elapsed) => (elapsed < 2_000 ? 0 : undefined)), 'removed');
});

it('a switchover counts as alive if it renews its lease just before expiry', async () => {
  assert.equal(await outcomeOf((elapsed) => (elapsed < 1_500 ? 0 : 9_000)), 'alive');
});

it('a switchover counts as dead if its lease was extended only because etcd elected a new leader', async () => {
  const left = (elapsed: number): number => (elapsed < 1_000 ? 5_000 - elapsed : 11_000 - elapsed);
  assert.equal(await outcomeOf(left, (elapsed) => (elapsed < 1_000 ? 2n : 3n)), 'removed');
});

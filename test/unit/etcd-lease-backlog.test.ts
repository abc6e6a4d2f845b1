import assert from 'node:assert/strict';
import { once } from 'node:events';
import { it } from 'node:test';
import { newLeaseId } from '../../src/adapters/etcd/client/client.js';
import { Lease, type LeaseCalls } from '../../src/adapters/etcd/client/lease.js';
import { runWithDeadline, sleep } from '../../src/util/time/deadline.js';
import { retryForever } from '../../src/util/time/retry.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime({ limit: 600_000 });

const TTL = 10;
/** What etcd 3.5 needs to end a lease if a flush takes half a second. */
const REVOKE_MS = 1_800;

/** etcd applies one request after the other, also those whose client has given up. Renewals wait for that queue. */
class SlowEtcd implements LeaseCalls {
  readonly name = 'etcd (fake)';
  readonly leases = new Map<bigint, { endsAt: number }>();
  readonly closed: AbortSignal;
  granted = 0;
  #queue: Promise<unknown> = Promise.resolve();

  constructor(closed: AbortSignal) {
    this.closed = closed;
    void this.#expire();
  }

  apply<T>(ms: number, change: () => T): Promise<T> {
    const applied = this.#queue.then(() => sleep(ms, this.closed)).then(change);
    this.#queue = applied;
    return applied;
  }

  grantLease(ttl: number, signal: AbortSignal, id = newLeaseId()): Promise<{ id: bigint; ttl: number }> {
    return this.#call(signal, () => {
      this.granted += 1;
      this.leases.set(id, { endsAt: performance.now() + ttl * 1_000 });
      return { id, ttl };
    });
  }

  keepAlive(id: bigint, signal: AbortSignal): Promise<number> {
    return this.#call(signal, () => {
      const lease = this.leases.get(id);
      if (lease !== undefined) lease.endsAt = performance.now() + TTL * 1_000;
      return lease === undefined ? 0 : TTL;
    });
  }

  revokeLease(id: bigint): Promise<void> {
    this.leases.delete(id);
    return this.apply(REVOKE_MS, () => undefined);
  }

  #call<T>(signal: AbortSignal, change: () => T): Promise<T> {
    return runWithDeadline('a call', 3_000, signal, () => this.apply(0, change));
  }

  async #expire(): Promise<void> {
    while ((await sleep(500, this.closed)) === 'elapsed')
      for (const [id, { endsAt }] of this.leases) if (endsAt < performance.now()) void this.revokeLease(id);
  }
}

/** Does what a registration does. @returns a function that gives the current lease */
function owner(etcd: SlowEtcd): () => Lease | undefined {
  const next = Lease.oneAtATime(etcd, TTL);
  let lease: Lease | undefined;
  const keep = async (): Promise<void> => {
    while (!etcd.closed.aborted) {
      lease = (await retryForever(next, { min: 50, max: 500 }, etcd.closed, () => undefined))?.value;
      if (lease?.lost.aborted === false) await once(lease.lost, 'abort');
    }
  };
  void keep();
  return () => (lease?.lost.aborted === false ? lease : undefined);
}

it('an etcd on slow disks recovers from a stall, in which all leases expire', async (t) => {
  const etcd = new SlowEtcd(t.signal);
  const owners = Array.from({ length: 7 }, () => owner(etcd));
  await sleep(5_000, t.signal);
  await etcd.apply(15_000, () => undefined);
  await sleep(60_000, t.signal);
  const held = owners.map((current) => current()?.id);
  assert.deepEqual(new Set(held), new Set(etcd.leases.keys()));
  assert.equal(etcd.leases.size, 7);
  assert.equal(etcd.granted, 14);
});

it('an owner gets its lease back if only the answers were late', async (t) => {
  const etcd = new SlowEtcd(t.signal);
  const current = owner(etcd);
  await sleep(1_000, t.signal);
  const first = current() ?? assert.fail();
  await etcd.apply(8_500, () => undefined);
  await sleep(30_000, t.signal);
  assert.ok(first.lost.aborted);
  assert.deepEqual([current()?.id, etcd.granted], [first.id, 1]);
});

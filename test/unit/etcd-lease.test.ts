import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { hasCode, PgcmError } from '../../src/domain/errors.js';
import { sleep } from '../../src/util/time/deadline.js';
import { Lease, type LeaseCalls } from '../../src/adapters/etcd/client/lease.js';
import { eventually } from '../support/eventually.js';
import { blockFor, useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

const forever = new AbortController().signal;

/** A fake of etcd's lease API. Each test supplies the response to keep-alives. */
class FakeLeases implements LeaseCalls {
  readonly name = 'etcd (fake)';
  readonly closing = new AbortController();
  readonly revoked: bigint[] = [];
  keepAlives = 0;
  answer: (signal: AbortSignal) => Promise<number>;
  grantAfter = 0;

  constructor(answer: (signal: AbortSignal) => Promise<number>) {
    this.answer = answer;
  }

  get closed(): AbortSignal {
    return this.closing.signal;
  }

  async grantLease(ttl: number, signal: AbortSignal): Promise<{ id: bigint; ttl: number }> {
    await sleep(this.grantAfter, signal);
    return { id: 255n, ttl };
  }

  keepAlive(_id: bigint, signal: AbortSignal): Promise<number> {
    this.keepAlives += 1;
    return this.answer(signal);
  }

  revokeLease(id: bigint): Promise<void> {
    this.revoked.push(id);
    return Promise.resolve();
  }
}

const fails = (): Promise<number> => Promise.reject(new PgcmError('unavailable', 'etcd does not answer'));

/** Waits until the lease is lost, and returns the milliseconds since `start`. */
async function lostAfter(lease: Lease, start: number): Promise<number> {
  await new Promise<void>((resolve) => {
    if (lease.lost.aborted) resolve();
    else lease.lost.addEventListener('abort', () => resolve(), { once: true });
  });
  return performance.now() - start;
}

describe('a lease', () => {
  it('is lost after 90% of its TTL if it is not renewed; the TTL starts when the lease is requested', async () => {
    const etcd = new FakeLeases(fails);
    etcd.grantAfter = 1_500;
    const start = performance.now();
    const lease = await Lease.grant(etcd, 3, forever);
    const took = await lostAfter(lease, start);
    // If the TTL were counted from etcd's reply, the lease would be lost after 4.2 s. The timer adds 1 ms.
    assert.equal(took, 2_701);
    const reason: unknown = lease.lost.reason;
    assert.ok(hasCode(reason, 'lock-lost'));
    assert.match(
      reason.message,
      /lease ff is lost: etcd did not confirm the renewal in time: etcd does not answer/,
    );
  });

  it('is extended by a successful keep-alive; the new TTL counts from when the keep-alive was sent', async () => {
    let sent = 0;
    const etcd = new FakeLeases(async (signal) => {
      if (sent > 0) return fails();
      sent = performance.now();
      await sleep(2_000, signal);
      return 6;
    });
    const lease = await Lease.grant(etcd, 6, forever);
    await eventually(() => sent > 0);
    const took = await lostAfter(lease, sent);
    // If the TTL were counted from etcd's reply, the lease would be lost after 7.4 s.
    assert.equal(took, 5_401);
  });

  it('is renewed in time even if each answer is slow', async () => {
    const etcd = new FakeLeases((signal) => sleep(1_000, signal).then(() => 3));
    etcd.grantAfter = 1_500;
    const lease = await Lease.grant(etcd, 3, forever);
    await sleep(20_000, forever);
    assert.ok(!lease.lost.aborted, String(lease.lost.reason));
    await lease.release(forever);
  });

  it('is lost immediately if etcd says that the lease has ended', async () => {
    const etcd = new FakeLeases(() => Promise.resolve(0));
    const start = performance.now();
    const lease = await Lease.grant(etcd, 6, forever);
    const took = await lostAfter(lease, start);
    assert.equal(took, 2_000, 'the lease must be lost at the first keep-alive');
    assert.match(String(lease.lost.reason), /etcd says that the lease has ended/);
  });

  it('is lost at its deadline, even if the expiry timer cannot fire because the event loop is blocked', async () => {
    const etcd = new FakeLeases(fails);
    const lease = await Lease.grant(etcd, 1, forever);
    blockFor(950);
    assert.ok(lease.lost.aborted);
    assert.match(String(lease.lost.reason), /did not run for 900ms/);
  });

  it('names the frozen process as the reason, even if the timer for the next keep-alive fires first', async () => {
    const etcd = new FakeLeases(() => new Promise(() => undefined));
    const lease = await Lease.grant(etcd, 1, forever);
    const { lost } = lease;
    blockFor(950);
    await eventually(() => lost.aborted);
    assert.match(String(lost.reason), /did not run for 900ms/);
  });

  it('tells its listeners that it is lost, even if the expiry timer fires slightly early', async (t) => {
    // Timers count whole milliseconds, so a timer can fire a little early. Then the lease must start another timer.
    const etcd = new FakeLeases(() => new Promise(() => undefined));
    const lease = await Lease.grant(etcd, 1, forever);
    const { lost } = lease;
    // The timer is set for 1 ms after the deadline, so it now fires 0.5 ms before it.
    const now = performance.now.bind(performance);
    t.mock.method(performance, 'now', () => now() - 1.5);
    await sleep(901, forever);
    assert.ok(!lost.aborted, 'the timer has fired before the deadline');
    await sleep(1, forever);
    assert.ok(lost.aborted);
  });

  it('is lost with the reason "no reply has arrived" if a keep-alive hangs', async () => {
    const etcd = new FakeLeases(() => new Promise(() => undefined));
    const lease = await Lease.grant(etcd, 3, forever);
    await lostAfter(lease, 0);
    assert.match(String(lease.lost.reason), /etcd did not confirm the renewal in time: no reply has arrived/);
  });

  it('stays lost if the reply to a keep-alive arrives too late', async () => {
    let answer: (ttl: number) => void = () => undefined;
    const etcd = new FakeLeases(() => new Promise((resolve) => (answer = resolve)));
    const lease = await Lease.grant(etcd, 1, forever);
    await lostAfter(lease, 0);
    answer(1);
    await new Promise((resolve) => setImmediate(resolve));
    assert.ok(lease.lost.aborted);
    const asked = etcd.keepAlives;
    await sleep(700, forever);
    assert.equal(etcd.keepAlives, asked, 'a lost lease must not send more keep-alives');
  });

  it('is revoked in etcd by release(), and does not count as lost afterwards', async () => {
    const etcd = new FakeLeases(() => Promise.resolve(2));
    const lease = await Lease.grant(etcd, 2, forever);
    await eventually(() => etcd.keepAlives > 0);
    await lease.release(forever);
    assert.deepEqual(etcd.revoked, [255n]);
    await sleep(2_000, forever);
    assert.ok(!lease.lost.aborted);
  });

  it('is lost when the etcd client is closed, and leaves no timer behind', async () => {
    const etcd = new FakeLeases(fails);
    const lease = await Lease.grant(etcd, 600, forever);
    etcd.closing.abort();
    assert.ok(lease.lost.aborted);
    assert.match(String(lease.lost.reason), /the etcd client was closed/);
  });
});

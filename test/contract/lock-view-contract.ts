import assert from 'node:assert/strict';
import { it } from 'node:test';
import { hasCode } from '../../src/domain/errors.js';
import type { Mandate, MandateCheck } from '../../src/domain/cluster/mandate.js';
import type { FailoverLock, LockHolder, LockView } from '../../src/domain/stores.js';

const forever = new AbortController().signal;
const holder: LockHolder = { id: 'S1', host: 'pg01', pid: 42, since: '2025-01-01T00:00:00Z' };
const isLost = (error: unknown): boolean => hasCode(error, 'lock-lost');

export interface LockSetup {
  readonly lock: FailoverLock;
  readonly view: LockView;
  readonly mandates: MandateCheck;
  /**
   * Takes the lock without naming a holder, as pgcm's predecessor pgsql-cluster-manager does. Returns a function that
   * releases the lock.
   */
  readonly original: () => Promise<() => Promise<void>>;
  /** Creates a stale lock, as if `holder` had died without releasing it. */
  readonly dead: (holder: LockHolder) => Promise<void>;
}

/**
 * Tests for each implementation of FailoverLock, LockView and MandateCheck. `make` must return a setup in which nobody
 * holds the lock.
 *
 * The lock allows only one switchover at a time. A switchover sends a mandate with each request, to prove that it holds
 * the lock. The mandate contains the switchover id and the etcd revision of the lock. The switchovers of
 * pgsql-cluster-manager are anonymous: they send no mandate, and their lock names no holder.
 */
export function lockViewContract(make: () => Promise<LockSetup>): void {
  it('shows the holder only while the lock is held', async () => {
    const { lock, view } = await make();
    assert.equal(await view.owner(forever), undefined);
    const held = await lock.acquire(holder, forever);
    const found = await view.owner(forever);
    assert.deepEqual(found && { holder: found.holder, revision: found.revision }, {
      holder,
      revision: held.revision,
    });
    await held.release(forever);
    assert.equal(await view.owner(forever), undefined);
    assert.ok(found);
    assert.equal(await view.removeDead(found, forever), 'gone');
  });

  it('a mandate is valid only while its lock is held', async () => {
    const { lock, mandates } = await make();
    const held = await lock.acquire(holder, forever);
    const mandate: Mandate = { switchover: 'S1', lockRevision: held.revision };
    await mandates.verify(mandate, forever);
    await assert.rejects(mandates.verify({ ...mandate, switchover: 'S2' }, forever), isLost);
    await assert.rejects(mandates.verify({ ...mandate, lockRevision: held.revision - 1n }, forever), isLost);
    await held.release(forever);
    await assert.rejects(mandates.verify(mandate, forever), isLost);
    const next = await lock.acquire({ ...holder, id: 'S2' }, forever);
    await assert.rejects(mandates.verify(mandate, forever), isLost);
    await next.release(forever);
  });

  it('only a lock held by pgcm blocks requests that are not part of a switchover', async () => {
    const { lock, mandates, view, original } = await make();
    await mandates.verify(undefined, forever);
    const held = await lock.acquire(holder, forever);
    await assert.rejects(mandates.verify(undefined, forever), isLost);
    await held.release(forever);
    const end = await original();
    assert.equal((await view.owner(forever))?.holder, undefined);
    await mandates.verify(undefined, forever);
    await assert.rejects(mandates.verify({ switchover: 'S1', lockRevision: 1n }, forever), isLost);
    await end();
  });

  it('a switchover request without a mandate is allowed only while pgsql-cluster-manager holds the lock', async () => {
    const { lock, mandates, original } = await make();
    await assert.rejects(mandates.verify('unnamed-run', forever), isLost);
    const held = await lock.acquire(holder, forever);
    await assert.rejects(mandates.verify('unnamed-run', forever), isLost);
    await held.release(forever);
    const end = await original();
    await mandates.verify('unnamed-run', forever);
    await end();
  });

  it('removes a stale lock, but not the new lock of the next holder', async () => {
    const { lock, view, dead } = await make();
    await dead(holder);
    const found = await view.owner(forever);
    assert.deepEqual(found?.holder, holder);
    assert.ok(found);
    assert.equal(await view.removeDead(found, forever), 'removed');
    assert.equal(await view.owner(forever), undefined);
    const held = await lock.acquire({ ...holder, id: 'S2' }, forever);
    assert.equal(await view.removeDead(found, forever), 'gone');
    assert.equal((await view.owner(forever))?.holder?.id, 'S2');
    await held.release(forever);
  });
}

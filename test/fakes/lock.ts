import { PgcmError } from '../../src/domain/errors.js';
import type { MandateCheck, OnBehalfOf } from '../../src/domain/cluster/mandate.js';
import type { FailoverLock, FoundLock, HeldLock, LockHolder, LockView } from '../../src/domain/stores.js';
import { lockHolder } from '../../src/adapters/etcd/stores/switchover/lock-key.js';
import { asStored } from './stored.js';

interface Holding extends FoundLock {
  readonly lost: AbortController;
  readonly alive: boolean;
}

/**
 * A fake of the failover lock in etcd. That lock allows only one switchover at a time. This class can acquire the lock,
 * show its holder, and check whether a request comes from the holder.
 */
export class FakeLock implements FailoverLock, LockView, MandateCheck {
  /** If this is set, all calls that would need etcd fail with this error. */
  failure: Error | undefined;
  /** Called after the lock was released or has expired. */
  onEnd: () => void = () => undefined;
  #revision = 100n;
  #holding: Holding | undefined;

  acquire(holder: LockHolder): Promise<HeldLock> {
    if (this.failure !== undefined) return Promise.reject(this.failure);
    if (this.#holding !== undefined) {
      const who = this.#holding.holder?.id ?? 'somebody';
      return Promise.reject(new PgcmError('lock-held', `the failover lock is held by ${who}`));
    }
    const holding = this.take(holder);
    return Promise.resolve({
      revision: holding.revision,
      lost: holding.lost.signal,
      release: () => {
        if (this.failure !== undefined) return Promise.reject(this.failure);
        if (this.#holding === holding) this.#end();
        return Promise.resolve();
      },
    });
  }

  /**
   * Gives the lock to `holder`, even if somebody else holds the lock.
   * If `holder` is undefined, this simulates pgcm's predecessor, pgsql-cluster-manager, whose lock names no holder.
   * If `alive` is false, this simulates a holder whose process has died.
   */
  take(holder: LockHolder | undefined, alive = true): Holding {
    this.#revision += 1n;
    const key = `/master/${this.#revision.toString(16)}`;
    const stored = holder && asStored(lockHolder, holder);
    this.#holding = { holder: stored, revision: this.#revision, key, lost: new AbortController(), alive };
    return this.#holding;
  }

  /** Makes the lock expire, although its holder has not released it. */
  lose(): void {
    this.#holding?.lost.abort(new PgcmError('lock-lost', 'the lease of the failover lock has ended'));
    this.#end();
  }

  isHeld(held: Pick<HeldLock, 'revision'>): boolean {
    return this.#holding?.revision === held.revision;
  }

  owner(): Promise<FoundLock | undefined> {
    if (this.failure !== undefined) return Promise.reject(this.failure);
    if (this.#holding === undefined) return Promise.resolve(undefined);
    const { holder, revision, key } = this.#holding;
    return Promise.resolve({ holder, revision, key });
  }

  removeDead(lock: FoundLock): Promise<'removed' | 'gone' | 'alive'> {
    if (this.failure !== undefined) return Promise.reject(this.failure);
    if (!this.isHeld(lock)) return Promise.resolve('gone');
    if (this.#holding?.alive === true) return Promise.resolve('alive');
    this.lose();
    return Promise.resolve('removed');
  }

  verify(mandate: OnBehalfOf): Promise<void> {
    if (this.failure !== undefined) return Promise.reject(this.failure);
    const holder = this.#holding?.holder;
    if (mandate === 'unnamed-run' && this.#holding === undefined) {
      return Promise.reject(new PgcmError('lock-lost', 'nobody holds the failover lock'));
    }
    if (typeof mandate !== 'object') {
      if (holder === undefined) return Promise.resolve();
      return Promise.reject(new PgcmError('lock-lost', `switchover ${holder.id} holds the failover lock`));
    }
    const held = this.#holding?.revision === mandate.lockRevision && holder?.id === mandate.switchover;
    if (held) return Promise.resolve();
    return Promise.reject(
      new PgcmError('lock-lost', `the failover lock is held by ${holder?.id ?? 'nobody known'}`),
    );
  }

  #end(): void {
    this.#holding = undefined;
    this.onEnd();
  }
}

import { quote } from '../../domain/address.js';
import { PgcmError } from '../../domain/errors.js';
import type { Mandate, MandateCheck, OnBehalfOf } from '../../domain/mandate.js';
import type { FoundLock, LockView } from '../../domain/stores.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/clock.js';
import { abortError, sleep } from '../../util/deadline.js';
import type { Etcd, LeaseId } from '../client/client.js';
import type { KeyValue } from '../client/kv.js';
import { describeHolder, lockPrefix, ownerOf, parseHolder } from './lock-key.js';

const LOOK_INTERVAL: Milliseconds = 250;

/** etcd rounds the remaining time of a lease to whole seconds. */
const ROUNDING: Milliseconds = 1_100;

export type LeaseLookCalls = Pick<Etcd, 'name' | 'get' | 'getPrefix' | 'leaseTimeToLive' | 'repeatableTxn'>;

/** Shows who holds the failover lock, and removes the lock of a dead switchover. */
export class EtcdLockView implements LockView {
  readonly #etcd: LeaseLookCalls;
  readonly #masterKey: string;

  constructor(etcd: LeaseLookCalls, masterKey: string) {
    this.#etcd = etcd;
    this.#masterKey = masterKey;
  }

  async owner(signal: AbortSignal): Promise<FoundLock | undefined> {
    const { kvs } = await this.#etcd.getPrefix(lockPrefix(this.#masterKey), signal);
    const owner = ownerOf(kvs);
    if (owner === undefined) return undefined;
    return { holder: parseHolder(owner.value), revision: owner.createRevision, key: owner.key };
  }

  async removeDead(lock: FoundLock, signal: AbortSignal): Promise<'removed' | 'gone' | 'alive'> {
    const kv = await this.#find(lock, signal);
    if (kv === undefined) return 'gone';
    const lease = kv.lease === 0n ? 'ended' : await this.#watchLease(kv.lease, signal);
    if (lease === 'renewed') return 'alive';
    // Here, nobody renews the lease of the key, or the key has no lease. So delete the key. If the lease has already
    // ended, etcd has deleted the key itself.
    const compare = [{ key: lock.key, createRevision: lock.revision }];
    const then = [{ delete: lock.key }];
    const { succeeded } = await this.#etcd.repeatableTxn({ compare, then }, signal);
    return succeeded ? 'removed' : 'gone';
  }

  async #find(lock: FoundLock, signal: AbortSignal): Promise<KeyValue | undefined> {
    const { kv } = await this.#etcd.get(lock.key, signal);
    return kv?.createRevision === lock.revision ? kv : undefined;
  }

  /**
   * Finds out whether somebody renews the lease. A living holder renews the lease after each third of the time to live,
   * both in pgcm and in its predecessor pgsql-cluster-manager. So a lease that is not renewed within half of the time
   * to live belongs to a dead process.
   */
  async #watchLease(lease: LeaseId, signal: AbortSignal): Promise<'renewed' | 'ended' | 'silent'> {
    let begun = monotonic();
    let earliest = Infinity;
    let term: bigint | undefined;
    do {
      const sentAt = monotonic();
      const left = await this.#etcd.leaseTimeToLive(lease, signal);
      if (left === undefined) return 'ended';
      // A new leader of etcd extends all leases, even those of dead processes. So restart the observation.
      if (left.term !== term) [term, begun, earliest] = [left.term, sentAt, Infinity];
      // Calculate when the lease ends, on the clock of this process. Without a renewal, this time stays the same, apart
      // from rounding.
      earliest = Math.min(earliest, monotonic() + left.remaining);
      // 0 is not a renewal: etcd reports 0 for up to two seconds after the lease has run out.
      if (left.remaining > 0 && sentAt + left.remaining > earliest + ROUNDING) return 'renewed';
      if (monotonic() - begun > left.granted / 2) return 'silent';
    } while ((await sleep(LOOK_INTERVAL, signal)) === 'elapsed');
    throw abortError(
      signal,
      `${this.#etcd.name}: checking whether the holder of the failover lock still renews lease ${lease.toString(16)}`,
    );
  }
}

/** If reading the lock takes longer than this, `verify` reads it again, because the holder may have changed since. */
const FRESH: Milliseconds = 1_000;

/** Checks whether the sender of a request may make this request now. That depends on who holds the failover lock. */
export class EtcdMandateCheck implements MandateCheck {
  readonly #etcd: Pick<Etcd, 'name' | 'getPrefix'>;
  readonly #masterKey: string;

  constructor(etcd: Pick<Etcd, 'name' | 'getPrefix'>, masterKey: string) {
    this.#etcd = etcd;
    this.#masterKey = masterKey;
  }

  async verify(whom: OnBehalfOf, signal: AbortSignal): Promise<void> {
    for (;;) {
      const begun = monotonic();
      const { kvs } = await this.#etcd.getPrefix(lockPrefix(this.#masterKey), signal);
      if (monotonic() - begun > FRESH) continue;
      const owner = ownerOf(kvs);
      const refusal = refusalOf(whom, owner);
      if (refusal === undefined) return;
      throw new PgcmError(
        'lock-lost',
        `${this.#etcd.name}: ${refusal}. The request was refused, and nothing was changed`,
      );
    }
  }
}

function refusalOf(whom: OnBehalfOf, owner: KeyValue | undefined): string | undefined {
  if (typeof whom === 'object') return refusalOfMandate(whom, owner);
  if (owner === undefined) {
    return whom === undefined
      ? undefined
      : 'the request comes from a switchover, but no switchover holds the failover lock';
  }
  if (parseHolder(owner.value) === undefined) return undefined;
  return `the failover lock is held by ${describeHolder(owner)}, and the request does not come from that switchover`;
}

function refusalOfMandate(mandate: Mandate, owner: KeyValue | undefined): string | undefined {
  const asked = `switchover ${quote(mandate.switchover)} does not hold the failover lock any more`;
  if (owner === undefined) return `${asked}. Now no process holds the lock`;
  const own = owner.createRevision === mandate.lockRevision;
  if (own && parseHolder(owner.value)?.id === mandate.switchover) return undefined;
  return `${asked}. Now the lock is held by ${describeHolder(owner)}`;
}

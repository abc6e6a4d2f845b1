import { describeError, hasCode, PgcmError } from '../../../../domain/errors.js';
import { events } from '../../../../domain/events.js';
import type { Log } from '../../../../domain/log.js';
import type { Revision } from '../../../../domain/routing/route.js';
import type { FailoverLock, HeldLock, LockHolder } from '../../../../domain/stores.js';
import type { Milliseconds } from '../../../../domain/time.js';
import { abortError } from '../../../../util/time/deadline.js';
import { formatDuration } from '../../../../domain/spans.js';
import type { Etcd, LeaseId } from '../../client/client.js';
import type { KeyValue } from '../../client/kv.js';
import { Lease } from '../../client/lease.js';
import { follow } from '../../client/watch.js';
import { describeOwner, lockHolder, lockKey, lockPrefix, ownerOf, parseHolder } from './lock-key.js';

/** If the holder dies, the lock expires within this time. */
const TTL: Milliseconds = 10_000;

/** How often to poll the lock, in case the etcd watch misses a change. */
const POLL_INTERVAL: Milliseconds = 2_000;

/**
 * The failover lock, which allows only one switchover at a time. The option etcd-postgres-master-key sets the prefix of
 * the lock's keys in etcd. pgcm's predecessor pgsql-cluster-manager uses the same keys, so the two programs cannot move
 * the primary at the same time. See lock-key.ts.
 */
export class EtcdFailoverLock implements FailoverLock {
  readonly #etcd: Etcd;
  readonly #masterKey: string;
  readonly #log: Log;
  readonly #ttl: Milliseconds;

  /** @param ttl must be a multiple of 1000 ms, because etcd counts leases in seconds */
  constructor(etcd: Etcd, masterKey: string, log: Log, ttl = TTL) {
    this.#etcd = etcd;
    this.#masterKey = masterKey;
    this.#log = log;
    this.#ttl = ttl;
  }

  async acquire(holder: LockHolder, signal: AbortSignal): Promise<HeldLock> {
    for (;;) {
      const lease = await Lease.grant(this.#etcd, this.#ttl / 1_000, signal);
      try {
        return await this.#acquireWith(lease, holder, signal);
      } catch (error) {
        const failure = await this.#giveUp(lease, error);
        // `lock-lost` means that this switchover has lost its place in the queue for the lock. Either its lease expired
        // during an etcd outage, or somebody deleted its key. In both cases, queue up again.
        if (!hasCode(failure, 'lock-lost') || signal.aborted) throw failure;
        this.#log.warn(events.etcdError, {
          error: failure.message,
          next: 'waiting for the failover lock again',
        });
      }
    }
  }

  async #acquireWith(lease: Lease, holder: LockHolder, signal: AbortSignal): Promise<HeldLock> {
    const key = lockKey(this.#masterKey, lease.id);
    // Write our key if it does not exist yet. repeatableTxn tries again if etcd's answer is lost, so the key may exist
    // from an earlier attempt. The key exists afterwards in both cases, so ignore the result.
    await this.#etcd.repeatableTxn(
      {
        compare: [{ key, createRevision: 0n }],
        then: [{ put: key, value: lockHolder.stored(holder), lease: lease.id }],
      },
      signal,
    );
    const own = await this.#waitUntilFirst(key, lease, signal);
    return new EtcdHeldLock(this.#etcd, lease, own, this.#log);
  }

  /**
   * Waits until we hold the lock. Each process that wants the lock writes its own key, and the oldest key wins.
   * @throws PgcmError with the code `lock-held` (`signal` aborted the wait) or `lock-lost` (our lease or key is gone)
   */
  async #waitUntilFirst(key: string, lease: Lease, signal: AbortSignal): Promise<KeyValue> {
    const { lost } = lease;
    const done = new AbortController();
    const stop = (): void => done.abort();
    const seen = { queue: [] as readonly KeyValue[], gone: false };
    const onState = ({ kvs }: { readonly kvs: readonly KeyValue[] }): void => {
      const before = ownerOf(seen.queue)?.key;
      seen.queue = kvs;
      seen.gone = !kvs.some((kv) => kv.key === key);
      const owner = ownerOf(kvs);
      if (seen.gone || owner?.key === key) stop();
      else if (owner !== undefined && owner.key !== before) this.#logWaiting(owner);
    };
    for (const end of [signal, lost]) end.addEventListener('abort', stop, { once: true });
    if (signal.aborted || lost.aborted) stop();
    const options = {
      range: { prefix: lockPrefix(this.#masterKey) },
      pollInterval: POLL_INTERVAL,
      getTimeout: this.#etcd.timeout,
      log: this.#log,
    };
    await follow(this.#etcd, options, onState, done.signal);
    for (const end of [signal, lost]) end.removeEventListener('abort', stop);

    const owner = ownerOf(seen.queue);
    if (lease.lost.aborted) throw lostError(lease);
    if (owner?.key === key) return owner;
    if (seen.gone)
      throw new PgcmError(
        'lock-lost',
        `${this.#etcd.name}: the lock key ${key} was deleted while pgcm waited for the failover lock`,
      );
    throw this.#heldError(owner, signal);
  }

  #logWaiting(owner: KeyValue): void {
    this.#log.info(
      events.etcdLockAcquire,
      { key: this.#masterKey, holder: describeOwner(owner) },
      'waiting for the failover lock',
    );
  }

  #heldError(owner: KeyValue | undefined, signal: AbortSignal): PgcmError {
    const what = `${this.#etcd.name}: the failover lock under ${this.#masterKey}`;
    if (owner === undefined) return abortError(signal, `${this.#etcd.name}: waiting for the failover lock`);
    return new PgcmError(
      'lock-held',
      `${what} is held by ${describeOwner(owner)}. Wait until that process has exited, and try again. ` +
        'If that process has crashed, run pgcm cleanup, or wait until etcd has released the lock',
      { cause: signal.reason },
    );
  }

  /**
   * Leaves the queue by revoking the lease, which deletes our key. Returns `error` for the caller to throw. If the
   * lease cannot be revoked, returns a new error that describes both failures.
   */
  async #giveUp(lease: Lease, error: unknown): Promise<unknown> {
    try {
      // Do not use the caller's signal here, because it is probably aborted. The etcd client has its own timeout.
      await lease.release(new AbortController().signal);
      return error;
    } catch (cleanup) {
      const left = `pgcm could not delete its failover lock key (etcd deletes this key within ${formatDuration(lease.ttl)})`;
      return new PgcmError(
        error instanceof PgcmError ? error.code : 'internal',
        `${describeError(error)}; ${left}: ${describeError(cleanup)}`,
        { cause: error },
      );
    }
  }
}

/** Asks this switchover to stop, as Ctrl-C does. It keeps the lock, because it may have to finish its move. */
export async function cancelSwitchover(
  etcd: Etcd,
  masterKey: string,
  id: string,
  signal: AbortSignal,
): Promise<void> {
  const owner = ownerOf((await etcd.getPrefix(lockPrefix(masterKey), signal)).kvs);
  const holder = owner && parseHolder(owner.value);
  if (owner === undefined || holder?.id !== id) return;
  const { key, createRevision, lease } = owner;
  const then = [{ put: key, value: lockHolder.stored({ ...holder, isCancelled: true }, owner), lease }];
  await etcd.repeatableTxn({ compare: [{ key, createRevision }], then }, signal);
}

function lostError(lease: Lease): PgcmError {
  const reason: unknown = lease.lost.reason;
  return reason instanceof PgcmError ? reason : new PgcmError('lock-lost', describeError(reason));
}

/**
 * A failover lock that this process has acquired. The lock is lost when its lease expires, or when somebody deletes its
 * key.
 */
export class EtcdHeldLock implements HeldLock {
  /**
   * Our lock key in etcd. Writes that need the lock check that this key was created at `revision`. So these writes fail
   * once the key has been deleted, even if somebody creates it again.
   */
  readonly key: string;
  readonly revision: Revision;
  readonly #lease: Lease;
  readonly #lost = new AbortController();
  readonly #cancelled = new AbortController();
  readonly cancelled = this.#cancelled.signal;
  readonly #stop = new AbortController();
  readonly #following: Promise<void>;

  constructor(etcd: Etcd, lease: Lease, own: KeyValue, log: Log) {
    this.key = own.key;
    this.revision = own.createRevision;
    this.#lease = lease;
    const { lost } = lease;
    const onLost = (): void => this.#lose(lost.reason);
    if (lost.aborted) onLost();
    else lost.addEventListener('abort', onLost, { once: true });
    const options = { range: { key: own.key }, pollInterval: POLL_INTERVAL, getTimeout: etcd.timeout, log };
    this.#following = follow(
      etcd,
      options,
      ({ kvs }) => {
        if (kvs.some(({ value }) => parseHolder(value)?.isCancelled === true))
          this.#cancelled.abort(new PgcmError('aborted', 'pgcm cancel has asked this switchover to stop'));
        if (kvs[0]?.createRevision === this.revision) return;
        this.#lose(
          new PgcmError(
            'lock-lost',
            `${etcd.name}: the failover lock is lost, because its key ${this.key} was deleted`,
          ),
        );
      },
      this.#stop.signal,
    ).catch((error: unknown) => this.#lose(error));
  }

  /** The etcd lease of the lock. Attach a key to this lease if the key must disappear together with the lock. */
  get lease(): LeaseId {
    return this.#lease.id;
  }

  /** Every process that holds the lock or waits for it has a key with this prefix. */
  get prefix(): string {
    return this.key.slice(0, this.key.lastIndexOf('/') + 1);
  }

  /**
   * A signal that is aborted when the lock is lost. Call this getter before each action that needs the lock, because it
   * checks at once whether the lease has expired. A saved signal relies on a timer that can fire late (see Lease.lost).
   */
  get lost(): AbortSignal {
    this.#lease.check();
    return this.#lost.signal;
  }

  async release(signal: AbortSignal): Promise<void> {
    this.#stop.abort();
    await this.#following;
    await this.#lease.release(signal);
  }

  #lose(reason: unknown): void {
    if (this.#stop.signal.aborted) return;
    this.#lost.abort(reason);
    this.#stop.abort();
  }
}

import { describeError, PgcmError } from '../../../domain/errors.js';
import type { Milliseconds } from '../../../domain/time.js';
import { monotonic } from '../../../util/time/clock.js';
import { sleep } from '../../../util/time/deadline.js';
import { formatDuration } from '../../../domain/spans.js';
import { newLeaseId, type Etcd, type LeaseId } from './client.js';

export type LeaseCalls = Pick<Etcd, 'name' | 'closed' | 'grantLease' | 'keepAlive' | 'revokeLease'>;

/** The delay before a failed renewal is retried. */
const RETRY_DELAY: Milliseconds = 200;

/** A lease counts as lost once this fraction of its time to live has passed without a renewal. */
const USABLE_FRACTION = 0.9;

/**
 * An etcd lease that is renewed until it is released. If renewals keep failing, the signal `lost` is aborted before the
 * lease can expire in etcd. To guarantee this, the class runs its own countdown after each successful renewal. The
 * countdown starts at the time when the renewal request was sent, so it never starts later than etcd's countdown. As a
 * safety margin, it lasts only 90% of the TTL. Times are measured on the monotonic clock. If somebody revokes the lease
 * in etcd, `lost` is aborted at the next renewal.
 */
export class Lease {
  readonly id: LeaseId;
  readonly #etcd: LeaseCalls;
  readonly #ttl: Milliseconds;
  readonly #lost = new AbortController();
  readonly #stop = new AbortController();
  #timer: NodeJS.Timeout | undefined;
  /** The lease counts as lost after this time on the monotonic clock. */
  #goodUntil: Milliseconds;
  /** Why the last renewal is not confirmed. Empty if no renewal was sent since the last confirmation. */
  #lastError = '';
  readonly #keeping: Promise<void>;
  readonly #onClosed = (): void => this.#lose('the etcd client was closed');

  /** Creates a lease with a TTL of `ttl` seconds, and starts renewing it. Throws a PgcmError on failure. */
  static async grant(etcd: LeaseCalls, ttl: number, signal: AbortSignal, id?: LeaseId): Promise<Lease> {
    const sentAt = monotonic();
    const granted = await etcd.grantLease(ttl, signal, id);
    // etcd may grant a different time to live than requested. To be safe, use the shorter one.
    return new Lease(etcd, granted.id, Math.min(ttl, granted.ttl) * 1_000, sentAt);
  }

  /**
   * For an owner that asks again whenever its lease is lost, or a request has failed. It gets a new lease only when etcd
   * has said that the last one is gone. Each abandoned lease costs etcd flushes when it expires, so on slow disks new
   * ones would pile up until etcd answers nobody.
   */
  static oneAtATime(etcd: LeaseCalls, ttl: number): (signal: AbortSignal) => Promise<Lease> {
    let last: LeaseId | undefined;
    return async (signal) => {
      if (last !== undefined) {
        const sentAt = monotonic();
        const left = await etcd.keepAlive(last, signal);
        if (left > 0) return new Lease(etcd, last, Math.min(ttl, left) * 1_000, sentAt);
      }
      last = newLeaseId();
      return Lease.grant(etcd, ttl, signal, last);
    };
  }

  private constructor(etcd: LeaseCalls, id: LeaseId, ttl: Milliseconds, sentAt: Milliseconds) {
    this.#etcd = etcd;
    this.id = id;
    this.#ttl = ttl;
    this.#goodUntil = sentAt + ttl * USABLE_FRACTION;
    this.#arm();
    etcd.closed.addEventListener('abort', this.#onClosed, { once: true });
    this.#keeping = this.#keep(sentAt);
  }

  /**
   * This signal is aborted with a `lock-lost` error as soon as the lease can no longer be relied on. Normally a timer
   * aborts the signal. The timer can fire late if this process was frozen or busy, so this getter also checks the time.
   * Read `lease.lost` before each action that needs the lease. A signal kept in a variable would skip this check.
   */
  get lost(): AbortSignal {
    this.check();
    return this.#lost.signal;
  }

  /** The time to live. If this process dies, etcd keeps the keys of the lease for about this long. */
  get ttl(): Milliseconds {
    return this.#ttl;
  }

  /**
   * Revokes the lease, which deletes its keys. This does not abort `lost`.
   * @throws PgcmError if etcd does not confirm the revocation. The lease then expires by itself.
   */
  async release(signal: AbortSignal): Promise<void> {
    this.#end();
    await this.#keeping;
    await this.#etcd.revokeLease(this.id, signal);
  }

  async #keep(grantSentAt: Milliseconds): Promise<void> {
    const { signal } = this.#stop;
    // Like the countdown, the delay counts from the request. Otherwise a slow answer would leave no time for a renewal.
    const delayAfter = (sentAt: Milliseconds): Milliseconds =>
      Math.max(0, this.#ttl / 3 - Math.floor(monotonic() - sentAt));
    let delay = delayAfter(grantSentAt);
    while ((await sleep(delay, signal)) === 'elapsed') {
      // If this process was frozen, the lease may have run out during the sleep.
      if (this.lost.aborted) return;
      const sentAt = monotonic();
      this.#lastError ||= 'no reply has arrived';
      try {
        const ttl = await this.#etcd.keepAlive(this.id, signal);
        if (ttl <= 0) {
          this.#lose('etcd says that the lease has ended');
          return;
        }
        this.#extend(sentAt);
        delay = delayAfter(sentAt);
      } catch (error) {
        if (signal.aborted) return;
        this.#lastError = describeError(error);
        delay = RETRY_DELAY;
      }
    }
  }

  #extend(sentAt: Milliseconds): void {
    // If the lease already counts as lost, a late answer does not change that.
    this.check();
    if (this.#lost.signal.aborted) return;
    this.#goodUntil = sentAt + this.#ttl * USABLE_FRACTION;
    this.#lastError = '';
    this.#arm();
  }

  #arm(): void {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(
      () => {
        this.check();
        // The timer may fire a little early, because timers use whole milliseconds. In that case, set it again.
        if (!this.#stop.signal.aborted) this.#arm();
      },
      Math.max(0, this.#goodUntil - monotonic()) + 1,
    );
  }

  /** Aborts `lost` if the lease was not renewed in time. */
  check(): void {
    if (this.#stop.signal.aborted || monotonic() < this.#goodUntil) return;
    this.#lose(
      this.#lastError === ''
        ? `this process did not run for ${formatDuration(Math.round(this.#ttl * USABLE_FRACTION))}`
        : `etcd did not confirm the renewal in time: ${this.#lastError}`,
    );
  }

  /** Stops the renewals and the timer. */
  #end(): void {
    this.#stop.abort();
    clearTimeout(this.#timer);
    this.#etcd.closed.removeEventListener('abort', this.#onClosed);
  }

  #lose(why: string): void {
    this.#end();
    if (this.#lost.signal.aborted) return;
    this.#lost.abort(
      new PgcmError('lock-lost', `${this.#etcd.name}: lease ${this.id.toString(16)} is lost: ${why}`),
    );
  }
}

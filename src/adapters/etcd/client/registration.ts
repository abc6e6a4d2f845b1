import { describeError } from '../../../domain/errors.js';
import { events } from '../../../domain/events.js';
import type { Log } from '../../../domain/log.js';
import type { Revision } from '../../../domain/routing/route.js';
import type { Registration } from '../../../domain/stores.js';
import type { Milliseconds } from '../../../domain/time.js';
import { monotonic } from '../../../util/time/clock.js';
import { runWithDeadline } from '../../../util/time/deadline.js';
import { formatDuration } from '../../../domain/spans.js';
import { LogOnce } from '../../../util/tasks/log-once.js';
import { backoffDelay, retryForever, type Backoff } from '../../../util/time/retry.js';
import { WakeUp } from '../../../util/tasks/wake-up.js';
import type { Etcd } from './client.js';
import { GuardedKey, type Check } from './guarded-key.js';
import type { KeyValue, KeyOperation } from './kv.js';
import { Lease } from './lease.js';
import { follow } from './watch.js';

export interface RegistrationOptions<T> {
  readonly key: string;
  readonly serialise: (state: T) => string;
  /** Other keys to write. They are written only once per lease, together with the first write of `key`. */
  readonly also?: (signal: AbortSignal) => Promise<readonly KeyOperation[]>;
  readonly check?: Check;
  /**
   * How long the key stays after this process has died. Must be a multiple of 1000 ms, because etcd counts in seconds.
   */
  readonly ttl?: Milliseconds;
}

/** The default for the option `ttl`. */
const TTL: Milliseconds = 10_000;

/** The delay after a failure. It is short, so that pgcm notices quickly when etcd works again. */
const BACKOFF: Backoff = { min: 50, max: 500 };

/** How often to poll the key, in case the watch has missed a change. */
const POLL_INTERVAL: Milliseconds = 60_000;

/**
 * Publishes the state of this process in an etcd key. The key has a lease, so it disappears if the process dies. A new
 * state is written immediately. If several new states arrive during a write, only the last one is written. The key is
 * written again when the lease is lost, or when somebody deletes or overwrites the key.
 */
export class LeasedRegistration<T> implements Registration<T> {
  readonly name: string;
  readonly #etcd: Etcd;
  readonly #options: RegistrationOptions<T>;
  readonly #log: Log;
  readonly #key: GuardedKey;
  /** Wakes up `#write` when there is a new state, or when the watch reports a change in etcd. */
  readonly #changed = new WakeUp();
  /** The newest state, serialised. */
  #wanted: string | undefined;
  readonly #logged = new LogOnce();

  constructor(etcd: Etcd, options: RegistrationOptions<T>, log: Log) {
    this.name = `registering ${options.key}`;
    this.#etcd = etcd;
    this.#options = options;
    this.#log = log.with({ key: options.key });
    this.#key = new GuardedKey(etcd, options.key, options.check);
  }

  set(state: T): void {
    this.#wanted = this.#options.serialise(state);
    this.#changed.now();
  }

  async run(signal: AbortSignal): Promise<void> {
    const { ttl = TTL } = this.#options;
    const nextLease = Lease.oneAtATime(this.#etcd, ttl / 1_000);
    for (;;) {
      const granted = await retryForever(nextLease, BACKOFF, signal, (error) => this.#logProblem(error));
      if (granted === undefined) return;
      await this.#keep(granted.value, signal);
      if (signal.aborted) return;
      this.#etcd.closed.throwIfAborted();
      this.#logProblem(granted.value.lost.reason);
    }
  }

  /**
   * Keeps the key up to date until the lease is lost or the signal is aborted. If the signal is aborted, deletes the
   * key.
   */
  async #keep(lease: Lease, signal: AbortSignal): Promise<void> {
    const { lost } = lease;
    const stop = new AbortController();
    const onEnd = (): void => stop.abort();
    for (const end of [signal, lost]) end.addEventListener('abort', onEnd, { once: true });
    if (signal.aborted || lost.aborted) onEnd();
    const own = new RegisteredKey();
    const options = {
      range: { key: this.#options.key },
      pollInterval: POLL_INTERVAL,
      getTimeout: this.#etcd.timeout,
      log: this.#log,
      written: () => own.revision,
    };
    const following = follow(
      this.#etcd,
      options,
      (state) => {
        if (state.restored) own.forget();
        own.see(state.kvs[0], state.revision);
        this.#changed.now();
      },
      stop.signal,
    );
    await this.#write(lease, own, stop.signal);
    for (const end of [signal, lost]) end.removeEventListener('abort', onEnd);
    // The watch fails if the etcd client was closed. Ignore that error: #release() and run() both check for this case.
    await following.catch(() => undefined);
    if (!lost.aborted) await this.#release(lease);
  }

  async #write(lease: Lease, own: RegisteredKey, signal: AbortSignal): Promise<void> {
    for (let failures = 0; !signal.aborted;) {
      const wanted = this.#wanted;
      const wait = wanted === undefined ? undefined : own.dueIn(wanted, monotonic());
      if (wanted === undefined || wait === undefined || wait > 0) {
        await this.#changed.wait(wait, signal);
        continue;
      }
      if (own.isTaken) this.#logTaken();
      try {
        const also = own.isWritten ? [] : ((await this.#options.also?.(signal)) ?? []);
        const put = { value: wanted, lease: lease.id, also };
        const outcome = await this.#key.put(put, signal);
        // The write is a compare-and-swap. 'guarded' means that etcd rejected it, although put() then found the key
        // unchanged. The only possible cause here: another process created the key just before our write, and deleted
        // the key right afterwards. That conflict is over, so retry.
        if (outcome.kind === 'guarded') continue;
        if (!own.isWritten) this.#log.info(events.etcdRegistered, { lease: lease.id.toString(16) });
        own.wrote(wanted, outcome.revision);
        failures = 0;
        this.#logged.settle(this.name);
      } catch (error) {
        if ((signal as { aborted: boolean }).aborted) return;
        this.#logProblem(error);
        own.doubt();
        const delay = backoffDelay(failures, BACKOFF);
        failures += 1;
        await this.#changed.wait(delay, signal);
      }
    }
  }

  async #release(lease: Lease): Promise<void> {
    if (this.#etcd.closed.aborted) return;
    try {
      await runWithDeadline(
        `deleting ${this.#options.key}`,
        this.#etcd.timeout,
        new AbortController().signal,
        (on) => lease.release(on),
      );
    } catch (error) {
      const next = `etcd deletes the key within ${formatDuration(lease.ttl)}`;
      this.#log.warn(events.etcdRegistrationError, { error: describeError(error), next });
    }
  }

  #logTaken(): void {
    this.#log.warn(
      events.etcdRegistrationError,
      { error: 'another process writes this key' },
      'two processes use the same proxy-id or member-name: change one of the names, or stop one process',
    );
  }

  #logProblem(error: unknown): void {
    const text = describeError(error);
    if (!this.#logged.isNew(this.name, text)) return;
    this.#log.warn(events.etcdRegistrationError, { error: text, next: 'trying again' });
  }
}

/**
 * If another process has overwritten the key, we wait this long before writing it again. Without this delay, two
 * processes with the same key would overwrite each other in a tight loop.
 */
const REWRITE_BACKOFF: Backoff = { min: 1_000, max: 10_000 };

/**
 * Decides whether the key must be written again, by comparing our last write with what the watch reports. The watch
 * may report our write before or after etcd has acknowledged it. This class handles both cases.
 */
export class RegisteredKey {
  #written: { readonly text: string | undefined; readonly revision: Revision } | undefined;
  #seen: { readonly kv: KeyValue | undefined; readonly revision: Revision } | undefined;
  #takenSince: Milliseconds | undefined;
  #timesTaken = 0;

  get isWritten(): boolean {
    return this.#written !== undefined;
  }

  /** The revision of the last write. Undefined if there was no write, or if etcd may have lost the last write. */
  get revision(): Revision | undefined {
    return this.#written?.revision;
  }

  /** Whether another process has overwritten the key. */
  get isTaken(): boolean {
    return this.#isLost() && this.#seen?.kv !== undefined;
  }

  /**
   * Call this after etcd was restored from a backup. The restore may have undone our last write, so the key must be
   * written again.
   */
  forget(): void {
    this.#written = undefined;
  }

  /** Call this after a failed write, which etcd may have applied. Even the text from before it must then be written. */
  doubt(): void {
    this.#written &&= { ...this.#written, text: undefined };
  }

  see(kv: KeyValue | undefined, revision: Revision): void {
    this.#seen = { kv, revision };
  }

  wrote(text: string, revision: Revision): void {
    if (this.isTaken) this.#timesTaken += 1;
    this.#takenSince = undefined;
    this.#written = { text, revision };
  }

  /** @returns how long to wait before writing `text`, or undefined if the key already contains `text` */
  dueIn(text: string, now: Milliseconds): Milliseconds | undefined {
    if (this.#written?.text !== text) return 0;
    if (!this.#isLost()) return undefined;
    if (!this.isTaken) return 0;
    this.#takenSince ??= now;
    return Math.max(0, this.#takenSince + backoffDelay(this.#timesTaken, REWRITE_BACKOFF) - now);
  }

  #isLost(): boolean {
    if (this.#written === undefined || this.#seen === undefined) return false;
    const { kv, revision } = this.#seen;
    return revision >= this.#written.revision && kv?.modRevision !== this.#written.revision;
  }
}

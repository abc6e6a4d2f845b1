import { PgcmError } from '../../src/domain/errors.js';
import type { HeldLock, PauseRequests } from '../../src/domain/stores.js';
import type { PauseRequest } from '../../src/domain/cluster/switchover.js';
import { Followers } from './followers.js';
import type { FakeLock } from './lock.js';
import { pauseRequest } from '../../src/adapters/etcd/stores/switchover/pause-requests.js';
import { asStored } from './stored.js';

/**
 * A fake of the etcd key through which a switchover asks all proxies to pause their clients. The key holds this
 * pause request, and is deleted when the switchover's lock (the failover lock) is released or expires.
 */
export class FakePauseRequests implements PauseRequests {
  /** All requests that write() has stored, in order. */
  readonly written: PauseRequest[] = [];
  /** If this is set, reads and writes fail with this error. */
  failure: Error | undefined;
  #request: PauseRequest | undefined;
  #revision = 0n;
  readonly #lock: FakeLock | undefined;
  readonly #followers = new Followers<PauseRequest | undefined>();

  /** If `lock` is undefined, write() and clear() do not check who holds the lock. */
  constructor(lock?: FakeLock) {
    this.#lock = lock;
    if (lock !== undefined) lock.onEnd = () => this.put(undefined);
  }

  get current(): PauseRequest | undefined {
    return this.#request;
  }

  /** Simulates a write by another process. Pass undefined to delete the request. */
  put(request: PauseRequest | undefined): void {
    if (request === undefined && this.#request === undefined) return;
    this.#revision += 1n;
    this.#request = request && asStored(pauseRequest, request);
    this.#followers.tell(this.#request);
  }

  read(): Promise<PauseRequest | undefined> {
    return this.failure === undefined ? Promise.resolve(this.#request) : Promise.reject(this.failure);
  }

  follow(onRequest: (request: PauseRequest | undefined) => void, signal: AbortSignal): Promise<void> {
    return this.#followers.follow(this.#request, onRequest, signal);
  }

  get following(): number {
    return this.#followers.count;
  }

  write(request: PauseRequest, held: HeldLock): Promise<bigint> {
    const refusal = this.#refusal(held);
    if (refusal !== undefined) return Promise.reject(refusal);
    this.written.push(request);
    this.put(request);
    return Promise.resolve(this.#revision);
  }

  clear(held: HeldLock): Promise<boolean> {
    const refusal = this.#refusal(held);
    if (refusal !== undefined) return Promise.reject(refusal);
    const was = this.#request !== undefined;
    this.put(undefined);
    return Promise.resolve(was);
  }

  #refusal(held: HeldLock): Error | undefined {
    if (this.failure !== undefined) return this.failure;
    if (this.#lock === undefined || this.#lock.isHeld(held)) return undefined;
    return new PgcmError('lock-lost', 'this switchover does not hold the failover lock any more');
  }
}

import type {
  Entitlement,
  EntitlementOutcome,
  EntitlementReading,
  EntitlementStore,
} from '../../src/domain/replication/entitlement.js';
import { PgcmError } from '../../src/domain/errors.js';
import type { Revision } from '../../src/domain/routing/route.js';
import { Followers } from './followers.js';
import { entitlement } from '../../src/adapters/etcd/stores/cluster/entitlement-store.js';
import { asStored } from './stored.js';

/** The failures that a test can inject into a write to etcd. */
export type Fate =
  /** The write succeeds, but the answer gets lost. */
  | 'doubt-made'
  /**
   * The caller gets no answer, and the write is delayed until the test calls `late()`. If somebody else has changed the
   * key by then, the write fails.
   */
  | 'doubt-late'
  /** The write is refused, because somebody else has written first. */
  | 'refused'
  | 'unavailable';

/** An in-memory fake of the entitlement record in etcd, which lists the members that may be promoted. */
export class FakeEntitlements implements EntitlementStore {
  readonly written: Entitlement[] = [];
  readonly fates: Fate[] = [];
  /**
   * True after a successful adopt(). The real adopt() deletes the topology (the published state of all members) from
   * etcd. This fake only sets this flag.
   */
  topologyRemoved = false;
  /** If this is set, reads fail with this error. */
  failure: Error | undefined;
  /** If true, reads work, but writes fail, as when etcd has reached its space quota. */
  isFull = false;
  /** Called before each write. */
  onWrite: (record: Entitlement) => void = () => undefined;
  /** Applies the delayed write (see the Fate 'doubt-late'). Returns whether the write succeeded. */
  late: (() => boolean) | undefined;
  readonly #followers = new Followers<EntitlementReading>();
  #reading: EntitlementReading = { kind: 'missing', revision: 0n };
  #revision: Revision = 100n;

  get reading(): EntitlementReading {
    return this.#reading;
  }

  get record(): Entitlement {
    if (this.#reading.kind !== 'record')
      throw new Error(`the test needs an entitlement record, but the record is ${this.#reading.kind}`);
    return this.#reading.record;
  }

  /** Simulates a write by another process. */
  put(record: Entitlement | undefined): void {
    this.#revision += 1n;
    this.#reading =
      record === undefined
        ? { kind: 'missing', revision: 0n }
        : { kind: 'record', record: asStored(entitlement, record), revision: this.#revision };
    this.#followers.tell(this.#reading);
  }

  read(): Promise<EntitlementReading> {
    return this.failure === undefined ? Promise.resolve(this.#reading) : Promise.reject(this.failure);
  }

  follow(onReading: (reading: EntitlementReading) => void, signal: AbortSignal): Promise<void> {
    return this.#followers.follow(this.#reading, onReading, signal);
  }

  /** The ids of the switchover requests that no longer exist. */
  readonly withdrawn = new Set<string>();

  write(
    record: Entitlement,
    expected: Revision,
    _signal?: AbortSignal,
    request?: { readonly id: string },
  ): Promise<EntitlementOutcome> {
    if (request !== undefined && this.withdrawn.has(request.id)) return Promise.resolve({ kind: 'refused' });
    this.onWrite(record);
    if (this.isFull) return Promise.reject(new PgcmError('unavailable', 'etcd is full'));
    const make = (): boolean => {
      if (expected !== this.#reading.revision) return false;
      this.written.push(record);
      this.put(record);
      return true;
    };
    switch (this.fates.shift()) {
      case 'doubt-made':
        make();
        return Promise.resolve({ kind: 'in-doubt', why: 'the answer of etcd is lost' });
      case 'doubt-late':
        this.late = make;
        return Promise.resolve({ kind: 'in-doubt', why: 'the answer of etcd is lost' });
      case 'unavailable':
        return Promise.reject(new Error('etcd does not answer'));
      case 'refused':
        this.put({ ...this.record, counter: this.record.counter + 1 });
        return Promise.resolve({ kind: 'refused' });
      case undefined:
        return Promise.resolve(make() ? { kind: 'made', revision: this.#revision } : { kind: 'refused' });
    }
  }

  async adopt(record: Entitlement, expected: Revision): Promise<EntitlementOutcome> {
    const outcome = await this.write(record, expected);
    this.topologyRemoved ||= outcome.kind === 'made';
    return outcome;
  }
}

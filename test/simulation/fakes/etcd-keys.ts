// The state on which the members of etcd agree: keys, revisions and leases. Requests and answers are those of gRPC.
import { status } from '@grpc/grpc-js';

export interface KeyRange {
  readonly key: Buffer;
  readonly range_end?: Buffer;
  readonly keys_only?: boolean;
}

interface Comparison extends KeyRange {
  readonly target: 'Mod' | 'Create';
  readonly result: 'Equal' | 'Greater' | 'Less';
  readonly mod_revision?: string;
  readonly create_revision?: string;
}

export interface Transaction {
  readonly compare: readonly Comparison[];
  readonly success: readonly {
    readonly request_range?: KeyRange;
    readonly request_put?: { readonly key: Buffer; readonly value: Buffer; readonly lease?: string };
    readonly request_delete_range?: KeyRange;
  }[];
}

export interface StoredKey {
  readonly key: Buffer;
  readonly value: Buffer;
  readonly create_revision: string;
  readonly mod_revision: string;
  readonly lease: string;
}

export interface KeyEvent {
  readonly type: 'PUT' | 'DELETE';
  readonly kv: StoredKey;
}

const EMPTY = Buffer.alloc(0);
/** With the default election timeout, etcd grants no shorter lease. */
const SHORTEST_TTL = 2;

export function etcdError(code: status, text: string): Error {
  return Object.assign(new Error(text), { code, details: `etcdserver: ${text}` });
}

export function isIn({ key, range_end: end }: KeyRange, candidate: Buffer): boolean {
  if (end === undefined) return key.equals(candidate);
  return key.compare(candidate) <= 0 && ((end.length === 1 && end[0] === 0) || candidate.compare(end) < 0);
}

export class EtcdKeys {
  /** The events of each revision. An empty etcd is at revision 1. */
  readonly history: (readonly KeyEvent[])[] = [[], []];
  readonly leases = new Map<string, { readonly ttl: number; endsAt: number }>();
  readonly onWrite = new Set<(events: readonly KeyEvent[]) => void>();
  readonly #keys = new Map<string, StoredKey>();

  get revision(): number {
    return this.history.length - 1;
  }

  get names(): readonly string[] {
    return [...this.#keys.keys()];
  }

  value(key: string): Buffer | undefined {
    return this.#keys.get(key)?.value;
  }

  range(range: KeyRange): readonly StoredKey[] {
    const found = [...this.#keys.values()].filter(({ key }) => isIn(range, key));
    found.sort((one, other) => one.key.compare(other.key));
    return range.keys_only === true ? found.map((kv) => ({ ...kv, value: EMPTY })) : found;
  }

  txn({ compare, success }: Transaction): object {
    if (!compare.every((one) => this.#holds(one))) return { succeeded: false, responses: [] };
    for (const { request_put: put } of success) if (put?.lease !== undefined) this.#requireLease(put.lease);
    const events: KeyEvent[] = [];
    const responses = success.map(({ request_range: read, request_put: put, request_delete_range: gone }) => {
      if (put !== undefined) events.push(this.#put(put.key, put.value, put.lease ?? '0'));
      if (gone !== undefined) events.push(...this.range(gone).map(({ key }) => this.#delete(key)));
      return read === undefined ? {} : { response_range: { kvs: this.range(read) } };
    });
    this.#commit(events);
    return { succeeded: true, responses };
  }

  /** @returns the time to live, in seconds */
  grant(id: string, wanted: number, now: number): number {
    if (this.leases.has(id)) throw etcdError(status.FAILED_PRECONDITION, 'lease already exists');
    this.leases.set(id, { ttl: Math.max(wanted, SHORTEST_TTL), endsAt: 0 });
    return this.renew(id, now);
  }

  /** @returns the time to live, or 0 if the lease has ended */
  renew(id: string, now: number): number {
    const lease = this.leases.get(id);
    if (lease !== undefined) lease.endsAt = now + lease.ttl * 1_000;
    return lease?.ttl ?? 0;
  }

  revoke(id: string): void {
    this.#requireLease(id);
    this.leases.delete(id);
    const attached = [...this.#keys.values()].filter(({ lease }) => lease === id);
    this.#commit(attached.map(({ key }) => this.#delete(key)));
  }

  #requireLease(id: string): void {
    if (id !== '0' && !this.leases.has(id)) throw etcdError(status.NOT_FOUND, 'requested lease not found');
  }

  #holds(comparison: Comparison): boolean {
    const field = comparison.target === 'Mod' ? 'mod_revision' : 'create_revision';
    const [wanted, found] = [Number(comparison[field]), this.range(comparison)];
    return (found.length === 0 ? [0] : found.map((kv) => Number(kv[field]))).every(
      (has) => ({ Equal: has === wanted, Greater: has > wanted, Less: has < wanted })[comparison.result],
    );
  }

  #put(key: Buffer, value: Buffer, lease: string): KeyEvent {
    const revision = String(this.revision + 1);
    const created = this.#keys.get(key.toString())?.create_revision ?? revision;
    const kv = { key, value, lease, create_revision: created, mod_revision: revision };
    this.#keys.set(key.toString(), kv);
    return { type: 'PUT', kv };
  }

  #delete(key: Buffer): KeyEvent {
    this.#keys.delete(key.toString());
    const revision = String(this.revision + 1);
    return {
      type: 'DELETE',
      kv: { key, value: EMPTY, lease: '0', create_revision: '0', mod_revision: revision },
    };
  }

  #commit(events: readonly KeyEvent[]): void {
    if (events.length === 0) return;
    this.history.push(events);
    for (const listener of this.onWrite) listener(events);
  }
}

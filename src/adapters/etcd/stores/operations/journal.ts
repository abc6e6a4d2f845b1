import type { Journal, JournalEntry, SpecVersion } from '../../../../domain/operations/operation.js';
import type { Etcd } from '../../client/client.js';
import type { KeyValue } from '../../client/kv.js';
import { RecordReader } from '../json-record.js';
import { journalKeys } from '../keys.js';
import { journalEntry, specVersion } from './operation-records.js';
import { whyNewer, type StoredRecord } from '../stored-record.js';
import { follow, type FollowOptions } from '../../client/watch.js';

const MOST_ENTRIES = 200;
const MOST_VERSIONS = 50;

/** Each member regularly copies the whole history, so large specs have fewer versions. */
const MOST_VERSION_BYTES = 5_000_000;

/** etcd allows at most 128 operations in a transaction. */
const MOST_DELETIONS = 20;

export class EtcdJournal implements Journal {
  readonly #etcd: Etcd;

  constructor(etcd: Etcd) {
    this.#etcd = etcd;
  }

  add(entry: JournalEntry, signal: AbortSignal): Promise<void> {
    return this.#add(journalKeys.events, entry.id, journalEntry.stored(entry), MOST_ENTRIES, signal);
  }

  entries(signal: AbortSignal): Promise<readonly JournalEntry[]> {
    return this.#list(journalKeys.events, journalEntry, signal);
  }

  follow(
    options: Omit<FollowOptions, 'range'>,
    onEntries: (entries: readonly JournalEntry[]) => void,
    signal: AbortSignal,
  ): Promise<void> {
    const [range, reader] = [
      { prefix: journalKeys.events },
      new RecordReader(journalEntry, journalKeys.events),
    ];
    return follow(
      this.#etcd,
      { ...options, range },
      ({ kvs }) => onEntries(reader.read(newestFirst(kvs)).values),
      signal,
    );
  }

  addVersion(version: SpecVersion, signal: AbortSignal): Promise<void> {
    const value = specVersion.stored(version);
    const most = Math.min(MOST_VERSIONS, Math.floor(MOST_VERSION_BYTES / value.length));
    return this.#add(journalKeys.specs, String(version.spec.revision), value, most, signal);
  }

  versions(signal: AbortSignal): Promise<readonly SpecVersion[]> {
    return this.#list(journalKeys.specs, specVersion, signal);
  }

  async #add(prefix: string, name: string, value: string, most: number, signal: AbortSignal): Promise<void> {
    const key = prefix + name;
    const { kvs } = await this.#etcd.read({ prefix, keysOnly: true }, signal);
    const surplus = newestFirst(kvs.filter((kv) => kv.key !== key)).slice(
      most - 1,
      most - 1 + MOST_DELETIONS,
    );
    const found = await Promise.all(surplus.map((kv) => this.#etcd.get(kv.key, signal)));
    const old = found.flatMap(({ kv }) => (kv === undefined || whyNewer(kv) ? [] : [{ delete: kv.key }]));
    await this.#etcd.repeatableTxn({ compare: [], then: [{ put: key, value }, ...old] }, signal);
  }

  async #list<T>(prefix: string, record: StoredRecord<T>, signal: AbortSignal): Promise<readonly T[]> {
    const { kvs } = await this.#etcd.getPrefix(prefix, signal);
    return new RecordReader(record, prefix).read(newestFirst(kvs)).values;
  }
}

/** By revision, because clocks can jump. */
function newestFirst(kvs: readonly KeyValue[]): readonly KeyValue[] {
  return [...kvs].sort((a, b) => Number(b.modRevision - a.modRevision));
}

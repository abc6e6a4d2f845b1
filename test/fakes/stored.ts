import { keys } from '../../src/adapters/etcd/stores/keys.js';
import type { StoredRecord } from '../../src/adapters/etcd/stores/stored-record.js';

/** What a reader gets after `value` was written to etcd. A fake that skipped the codec would hide a lost field. */
export const asStored = <T>(record: StoredRecord<T>, value: T): T =>
  record.parse(Buffer.from(record.stored(value)), keys.repositories);

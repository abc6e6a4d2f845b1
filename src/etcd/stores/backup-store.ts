import type {
  BackupRequest,
  BackupState,
  BackupStore,
  Repository,
  VerifyState,
} from '../../domain/backup.js';
import { PgcmError } from '../../domain/errors.js';
import type { Spec } from '../../domain/spec.js';
import type { Etcd } from '../client/client.js';
import { backupRequest, backupState, MOST_BACKUPS, repositoryRecord, verifyState } from './backup-records.js';
import { backupKeys, keys, operationKeys } from './keys.js';
import { clusterSpec } from './operation-records.js';
import type { StoredRecord } from './stored-record.js';

export class EtcdBackupStore implements BackupStore {
  readonly #etcd: Etcd;

  constructor(etcd: Etcd) {
    this.#etcd = etcd;
  }

  putRepository(repository: Repository, signal: AbortSignal): Promise<void> {
    return this.#put(keys.repositories + repository.id, repositoryRecord, repository, signal);
  }

  async repository(id: string, signal: AbortSignal): Promise<Repository> {
    const key = keys.repositories + id;
    const { kv } = await this.#etcd.get(key, signal);
    if (kv !== undefined) return repositoryRecord.parse(kv.value, key);
    throw new PgcmError(
      'conflict',
      `etcd has no key ${key}, which says how to reach the backups. Run pgcm backup setup again`,
    );
  }

  async keepOnly(ids: readonly string[], signal: AbortSignal): Promise<void> {
    const { kvs } = await this.#etcd.read({ prefix: keys.repositories, keysOnly: true }, signal);
    const then = kvs
      .filter(({ key }) => !ids.includes(key.slice(keys.repositories.length)))
      .map(({ key }) => ({ delete: key }));
    if (then.length > 0) await this.#etcd.repeatableTxn({ compare: [], then }, signal);
  }

  request(request: BackupRequest, signal: AbortSignal): Promise<void> {
    return this.#put(backupKeys.requests + request.kind, backupRequest, request, signal);
  }

  putState(state: BackupState, signal: AbortSignal): Promise<void> {
    const shortened = <T>(all: readonly T[]): readonly T[] =>
      all.filter((_, i) => i === 0 || i > all.length - MOST_BACKUPS);
    const [backups, ranges] = [shortened(state.backups), state.ranges && shortened(state.ranges)];
    return this.#put(backupKeys.state, backupState, { ...state, backups, ranges }, signal);
  }

  putVerified(state: VerifyState, signal: AbortSignal): Promise<void> {
    return this.#put(backupKeys.verified, verifyState, state, signal);
  }

  /** Only before the cluster exists. Afterwards, only an operation writes the spec. */
  putFirstSpec(spec: Spec, signal: AbortSignal): Promise<void> {
    return this.#put(operationKeys.spec, clusterSpec, spec, signal);
  }

  async #put<T>(key: string, record: StoredRecord<T>, value: T, signal: AbortSignal): Promise<void> {
    const { kv } = await this.#etcd.get(key, signal);
    await this.#etcd.repeatableTxn(
      { compare: [], then: [{ put: key, value: record.stored(value, kv) }] },
      signal,
    );
  }
}

import type {
  BackupRequest,
  BackupState,
  BackupStore,
  Repository,
  VerifyState,
} from '../../../../domain/backup/backup.js';
import { KEY_FILE } from '../../../../domain/backup/backup.js';
import { PgcmError } from '../../../../domain/errors.js';
import type { Spec } from '../../../../domain/operations/spec.js';
import type { Etcd } from '../../client/client.js';
import { backupRequest, backupState, MOST_BACKUPS, repositoryRecord, verifyState } from './backup-records.js';
import { backupKeys, importKeys, keys, operationKeys, notifyKeys } from '../keys.js';
import { clusterSpec } from './operation-records.js';
import type { StoredRecord } from '../stored-record.js';
import { hostname } from 'node:os';
import { keyId, seal, unseal } from '../../../../util/crypto/seal.js';
import { repositoryOptions, type StoredRepository } from './backup-records.js';
import { commonKey, type CommonKey } from '../hosts/common-key.js';
import { sealedSpec } from './spec-seal.js';
import { changeRecord } from '../put-record.js';

/** This host's keys for the record of a repository. The newest comes first. */
export type RepositoryKeys = () => Promise<readonly Buffer[]>;

export class EtcdBackupStore implements BackupStore {
  readonly #etcd: Etcd;
  readonly #keys: RepositoryKeys;

  constructor(etcd: Etcd, ownKeys: RepositoryKeys = () => Promise.resolve([])) {
    this.#etcd = etcd;
    this.#keys = ownKeys;
  }

  async putRepository(repository: Repository, signal: AbortSignal): Promise<void> {
    // A member that has yet to report its keys has this host's newest, because it comes from the CA.
    const key = (await this.#commonKey(signal)).key ?? (await this.#keys())[0];
    await this.#put(keys.repositories + repository.id, repositoryRecord, sealedWith(key, repository), signal);
  }

  async repository(id: string, signal: AbortSignal): Promise<Repository> {
    const key = keys.repositories + id;
    const { kv } = await this.#etcd.get(key, signal);
    if (kv !== undefined) return opened(repositoryRecord.parse(kv.value, key), await this.#keys());
    throw new PgcmError(
      'conflict',
      `etcd has no key ${key}, which says how to reach the backups. Run pgcm backup setup again`,
    );
  }

  /** Encrypts the records that are plain text, or that have an older key than all members have now. */
  async sealRepositories(signal: AbortSignal): Promise<void> {
    const { kvs } = await this.#etcd.read({ prefix: keys.repositories, keysOnly: true }, signal);
    const key = kvs.length === 0 ? undefined : (await this.#commonKey(signal)).key;
    if (key === undefined) return;
    const own = await this.#keys();
    const change = (read: () => StoredRepository | undefined): StoredRepository | undefined => {
      const stored = read();
      const age = own.findIndex((one) => keyId(one) === stored?.sealed?.key);
      const isDue =
        stored !== undefined &&
        (stored.sealed === undefined || age > own.findIndex((one) => one.equals(key)));
      return isDue ? sealedWith(key, opened(stored, own)) : undefined;
    };
    for (const kv of kvs) await changeRecord(this.#etcd, kv.key, repositoryRecord, change, signal);
  }

  async #commonKey(signal: AbortSignal): Promise<CommonKey> {
    return commonKey(this.#etcd, await this.#keys(), signal);
  }

  async keepOnly(ids: readonly string[], signal: AbortSignal): Promise<void> {
    const { kvs } = await this.#etcd.read({ prefix: keys.repositories, keysOnly: true }, signal);
    const then = kvs
      .filter(({ key }) => ![...ids, notifyKeys.receivers].includes(key.slice(keys.repositories.length)))
      .filter(({ key }) => !key.startsWith(keys.repositories + importKeys.access))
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
  async putFirstSpec(spec: Spec, signal: AbortSignal): Promise<void> {
    const [key] = await this.#keys();
    await this.#put(operationKeys.spec, clusterSpec, sealedSpec(spec, key), signal);
  }

  async #put<T>(key: string, record: StoredRecord<T>, value: T, signal: AbortSignal): Promise<void> {
    const { kv } = await this.#etcd.get(key, signal);
    await this.#etcd.repeatableTxn(
      { compare: [], then: [{ put: key, value: record.stored(value, kv) }] },
      signal,
    );
  }
}

function sealedWith(key: Buffer | undefined, repository: Repository): StoredRepository {
  if (key === undefined) return repository;
  const options = seal(JSON.stringify(repositoryOptions.parse(repository.options)), key);
  return {
    ...repository,
    options: {},
    sealed: { key: keyId(key), options },
    ...(KEY_FILE in repository.options && { sealsKeyFile: true }),
  };
}

function opened({ sealed, id, options, authority }: StoredRepository, own: readonly Buffer[]): Repository {
  const repository = { id, options, authority };
  if (sealed === undefined) return repository;
  const [text] = own.flatMap((key) => unseal(sealed.options, key) ?? []);
  if (text !== undefined) return { ...repository, options: repositoryOptions.parse(JSON.parse(text)) };
  throw new PgcmError(
    'refused',
    `${hostname()} cannot decrypt how to reach the backups, because it lacks the key ${sealed.key}. Copy /etc/pgcm/repository.keys from another database host, or run pgcm backup setup again`,
  );
}

import { hostname } from 'node:os';
import { quote } from '../../../../domain/address.js';
import { hasCode, PgcmError } from '../../../../domain/errors.js';
import { holderName } from '../../../../domain/problems/switchover/cluster.js';
import type { LockHolder } from '../../../../domain/stores.js';
import type { LeaseId } from '../../client/client.js';
import type { KeyValue } from '../../client/kv.js';
import { count, id, text, flag, sparse } from '../json-record.js';
import { StoredRecord, whyNewer } from '../stored-record.js';

/**
 * Returns the etcd key that a process writes to request the failover lock: `<masterKey>/<lease ID in hexadecimal>`. The
 * lock allows only one switchover at a time. If several processes have written such a key, the process with the oldest
 * key holds the lock.
 *
 * The key format comes from etcd's Go package `concurrency`. pgcm's predecessor, pgsql-cluster-manager, uses that
 * package to take the same lock.
 */
export function lockKey(masterKey: string, lease: LeaseId): string {
  return `${lockPrefix(masterKey)}${lease.toString(16)}`;
}

export function lockPrefix(masterKey: string): string {
  return `${masterKey}/`;
}

/** Returns the oldest key, which belongs to the lock holder. `keys` must contain every key under `lockPrefix()`. */
export function ownerOf(keys: readonly KeyValue[]): KeyValue | undefined {
  return keys.reduce<KeyValue | undefined>(
    (first, kv) => (first === undefined || kv.createRevision < first.createRevision ? kv : first),
    undefined,
  );
}

export const lockHolder = new StoredRecord<LockHolder>(
  'holder of the failover lock',
  4_096,
  sparse({
    id: id('The id of the switchover.'),
    host: text(256, 'The host on which the command runs.'),
    pid: count('The process id of the command.'),
    by: text(200, 'Who asked for the switchover. Omitted by 0.6.0.').optional(),
    since: text(64, 'The time at which the command requested the lock (RFC 3339).'),
    is_cancelled: flag('Set by `pgcm cancel`. Otherwise omitted.').optional(),
    is_cleanup: flag('Set if the holder is `pgcm cleanup`. Otherwise omitted.').optional(),
  }),
);

/**
 * Reads who holds the lock. Returns undefined if the value is empty or was not written by pgcm. Undefined does not mean
 * that the lock is free. For example, pgsql-cluster-manager writes an empty value when it takes the lock.
 */
export function parseHolder(value: Buffer): LockHolder | undefined {
  try {
    return lockHolder.parse(value, 'lock');
  } catch (error) {
    if (hasCode(error, 'invalid-answer', 'unsupported')) return undefined;
    throw error;
  }
}

function unknownHolder(owner: KeyValue): string {
  return whyNewer(owner) === undefined
    ? 'an unknown process, probably pgsql-cluster-manager'
    : `a newer pgcm (upgrade pgcm on ${hostname()})`;
}

const origin = ({ host, pid, since }: LockHolder): string =>
  `on host ${quote(host)}, pid ${pid}, since ${quote(since)}`;

/**
 * Describes the lock holder to a caller of the `pgcm supervise` API. Leaves out the switchover's id and the etcd
 * revision at which the lock key was created. A caller who knew both could impersonate that switchover.
 */
export function describeHolder(owner: KeyValue): string {
  const holder = parseHolder(owner.value);
  if (holder === undefined) return unknownHolder(owner);
  return `${holder.isCleanup === true ? 'pgcm cleanup' : 'a switchover'} ${origin(holder)}`;
}

/**
 * Describes the lock holder. Unlike `describeHolder`, it includes the switchover's id and the key's revision. It also
 * includes the etcd key, so that an administrator can inspect the key.
 */
export function describeOwner(owner: KeyValue): string {
  const holder = parseHolder(owner.value);
  const who =
    holder === undefined
      ? unknownHolder(owner)
      : `${holderName({ ...holder, id: quote(holder.id) })} ${origin(holder)}`;
  return `${who} (key ${quote(owner.key)}, created at revision ${owner.createRevision}, lease ${owner.lease.toString(16)})`;
}

/**
 * Builds the error for a lost lock. `key` is the lock key that this process had, and `keys` are the remaining keys
 * under `lockPrefix()`.
 */
export function lockLostError(etcd: string, key: string, keys: readonly KeyValue[]): PgcmError {
  const owner = ownerOf(keys);
  const now =
    owner === undefined ? 'no process holds the lock' : `the lock is held by ${describeOwner(owner)}`;
  return new PgcmError(
    'lock-lost',
    `${etcd}: this command has lost the failover lock (key ${quote(key)}); now ${now}`,
  );
}

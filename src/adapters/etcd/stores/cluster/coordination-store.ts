import type {
  Coordination,
  CoordinationStore,
  ListedMember,
  MemberReport,
} from '../../../../domain/cluster/coordination.js';
import type { MoveRequest } from '../../../../domain/cluster/move-request.js';
import { quote } from '../../../../domain/address.js';
import type { BackupNews } from '../../../../domain/backup/backup.js';
import { slotOf } from '../../../../domain/replication/entitlement.js';
import { PgcmError } from '../../../../domain/errors.js';
import { events } from '../../../../domain/events.js';
import type { Log } from '../../../../domain/log.js';
import type { Registration } from '../../../../domain/stores.js';
import type { Milliseconds } from '../../../../domain/time.js';
import { LogOnce } from '../../../../util/tasks/log-once.js';
import type { Etcd } from '../../client/client.js';
import { isFull } from '../../client/failure.js';
import type { Compare, KeyValue, KeyOperation } from '../../client/kv.js';
import { LeasedRegistration } from '../../client/registration.js';
import { follow, type Followed, type ReadOptions } from '../../client/watch.js';
import { backupRequest, backupState, verifyState } from '../operations/backup-records.js';
import { readMarker } from '../change-marker.js';
import { RecordReader, type JsonRecord } from '../json-record.js';
import {
  backupKeys,
  careKeys,
  importKeys,
  keys,
  memberKeys,
  operationKeys,
  moveInKey,
  notifyKeys,
} from '../keys.js';
import { lockPrefix, ownerOf, parseHolder } from '../switchover/lock-key.js';
import { moveRequest } from '../switchover/move-request.js';
import { listedMember } from './listed-member.js';
import { memberReport, serialiseReport } from './member-records.js';
import { clusterSpec, operationRecord } from '../operations/operation-records.js';
import { refuseNewer, whyNewer } from '../stored-record.js';
import { sortOrderRecord } from './sort-order-store.js';
import { turnRecord } from '../hosts/turn-store.js';
import { caChange } from '../hosts/certificate-store.js';
import { moveInRecord } from '../hosts/move-in-store.js';
import { notifyIn } from '../operations/notify-store.js';
import { importRecord } from '../operations/import-records.js';
import { deleteUnchanged } from '../put-record.js';

export { listedMember, memberReport, moveRequest, serialiseReport };

/** How long etcd keeps the last status report of a dead member. This time does not delay a failover. */
const REPORT_TTL: Milliseconds = 10_000;

export interface CoordinationStoreOptions extends ReadOptions {
  /** The option etcd-postgres-master-key. If it is given, a request to move the primary depends on the failover lock. */
  readonly masterKey?: string | undefined;
  /** Gets the keys that `follow` has read. */
  readonly onKeys?: ((kvs: readonly KeyValue[]) => void) | undefined;
}

export class EtcdCoordinationStore implements CoordinationStore {
  readonly #etcd: Etcd;
  readonly #options: CoordinationStoreOptions;
  readonly #log: Log;
  readonly #read: ReturnType<typeof coordinationReader>;

  constructor(etcd: Etcd, options: CoordinationStoreOptions, log: Log) {
    this.#etcd = etcd;
    this.#options = options;
    this.#log = log;
    this.#read = coordinationReader(log);
  }

  async read(signal: AbortSignal): Promise<Coordination> {
    const range = { prefix: keys.coordination };
    const { kvs } = await this.#etcd.read(range, signal, this.#options.getTimeout);
    return this.#read(kvs);
  }

  async follow(onCoordination: (coordination: Coordination) => void, signal: AbortSignal): Promise<void> {
    const options = { ...this.#options, range: { prefix: keys.coordination }, log: this.#log };
    const onState = ({ kvs }: Followed): void => {
      onCoordination(this.#read(kvs));
      this.#options.onKeys?.(kvs);
    };
    await follow(this.#etcd, options, onState, signal);
  }

  async list(member: ListedMember, signal: AbortSignal): Promise<void> {
    const key = memberKeys.members + member.name;
    for (;;) {
      const { kvs, revision } = await this.#etcd.getPrefix(memberKeys.members, signal);
      const kv = kvs.find((one) => one.key === key);
      // Only a new name is checked. An earlier release may have listed two names that collide.
      if (kv === undefined) requireOwnSlot(member.name, kvs);
      const known = kv && listedMember.parse(kv.value, key);
      if (known !== undefined && known.host !== member.host) {
        throw new PgcmError(
          'conflict',
          `the cluster already has a member named ${member.name}, at ${known.address}. Change member-name on ` +
            `one of the two hosts. If this host replaces the old host, keep the name, and run on another member: pgcm remove ${member.name}`,
        );
      }
      const isListedAs = (entry: ListedMember): boolean =>
        known !== undefined && listedMember.serialise(known) === listedMember.serialise(entry);
      if (isListedAs(member)) return;
      const compare: readonly Compare[] = [
        { key, modRevision: kv?.modRevision ?? 0n },
        { key: memberKeys.members, noneWrittenAfter: revision },
      ];
      const then = [{ put: key, value: listedMember.stored(member, kv) }];
      try {
        if ((await this.#etcd.repeatableTxn({ compare, then }, signal)).succeeded) return;
      } catch (error) {
        // A member does not start before it is listed, and a new silence-timeout can wait until etcd has room.
        if (isFull(error) && isListedAs({ ...member, silenceTimeout: known?.silenceTimeout })) return;
        throw error;
      }
    }
  }

  async unlist(member: string, signal: AbortSignal): Promise<boolean> {
    const key = memberKeys.members + member;
    for (let wasListed = false; ; wasListed = true) {
      const { kv } = await this.#etcd.get(key, signal);
      if (kv === undefined) return wasListed;
      refuseNewer(kv);
      if (await deleteUnchanged(this.#etcd, kv, signal)) return true;
    }
  }

  async requestMove(
    wanted: Omit<MoveRequest, 'lock'>,
    signal: AbortSignal,
    ready?: Promise<void>,
  ): Promise<void> {
    const key = memberKeys.moves + wanted.id;
    const [marker, owner] = await Promise.all([
      readMarker(this.#etcd, memberKeys.movesMarker, signal),
      this.#lockOwner(signal),
      ready,
    ]);
    // A node can be so slow that the switchover has given up, but has not released the lock yet. Callers without an id
    // of their own share one id, so a withdrawal does not bind them.
    if (marker.withdrawn === wanted.id && owner !== undefined && parseHolder(owner.value)?.id === wanted.id) {
      throw new PgcmError(
        'refused',
        `the switchover has already withdrawn its request to move the primary to ${wanted.to}`,
      );
    }
    const move = owner === undefined ? wanted : { ...wanted, lock: owner.key };
    const lock = owner === undefined ? [] : [{ key: owner.key, createRevision: owner.createRevision }];
    const compare = [marker.unchanged, ...lock, { key, modRevision: 0n }];
    const then = [{ put: key, value: moveRequest.stored(move) }, marker.write];
    if ((await this.#etcd.repeatableTxn({ compare, then }, signal)).succeeded) return;
    // An earlier attempt or an earlier call may have stored the request.
    const { kv } = await this.#etcd.get(key, signal);
    if (
      kv !== undefined &&
      moveRequest.serialise(moveRequest.parse(kv.value, key)) === moveRequest.serialise(move)
    )
      return;
    const why =
      kv === undefined
        ? 'meanwhile, a request was made or withdrawn, or the failover lock was released'
        : 'this switchover has already requested another move';
    throw new PgcmError(
      'conflict',
      `${this.#etcd.name}: the request to move the primary to ${move.to} was not stored, because ${why}. To see the state of the cluster, run: pgcm status`,
    );
  }

  async withdrawMoves(switchover: string | undefined, signal: AbortSignal): Promise<readonly string[]> {
    const withdrawn = new Set<string>();
    for (;;) {
      // Read the marker first. A request that arrives after the second read has then changed the marker.
      const marker = await readMarker(this.#etcd, memberKeys.movesMarker, signal, switchover);
      const { kvs } = await this.#etcd.getPrefix(memberKeys.moves, signal);
      const wanted = kvs.filter(
        ({ key }) => switchover === undefined || key === memberKeys.moves + switchover,
      );
      const known = wanted.filter((kv) => whyNewer(kv) === undefined);
      for (const { key } of known) withdrawn.add(key.slice(memberKeys.moves.length));
      // Write the marker even if there is no request, because one may still be on its way to etcd.
      const deletions = known.map(({ key }) => ({ delete: key }));
      if (!(await this.#delete(marker.unchanged, deletions, marker.write, signal))) continue;
      wanted.forEach(refuseNewer);
      return [...withdrawn];
    }
  }

  async setMaintenance(on: boolean, signal: AbortSignal): Promise<void> {
    const key = memberKeys.maintenance;
    for (let isRetry = false; ; isRetry = true) {
      const { unchanged, write } = await readMarker(this.#etcd, memberKeys.maintenanceMarker, signal);
      const { kv } = await this.#etcd.get(key, signal);
      if (isRetry && on === (kv !== undefined)) return;
      refuseNewer(kv);
      const put = { compare: [unchanged], then: [{ put: key, value: new Date().toISOString() }, write] };
      const isDone = on
        ? (await this.#etcd.repeatableTxn(put, signal)).succeeded
        : await this.#delete(unchanged, [{ delete: key }], write, signal);
      if (isDone) return;
    }
  }

  /** The key of the holder of the failover lock, if there is one. */
  async #lockOwner(signal: AbortSignal): Promise<KeyValue | undefined> {
    const { masterKey } = this.#options;
    if (masterKey === undefined) return undefined;
    return ownerOf((await this.#etcd.getPrefix(lockPrefix(masterKey), signal)).kvs);
  }

  /**
   * Deletes keys and writes their marker. If etcd is full, only deletes the keys, because that still works.
   * @returns whether the condition was true
   */
  async #delete(
    condition: Compare,
    deletions: readonly KeyOperation[],
    marker: KeyOperation,
    signal: AbortSignal,
  ): Promise<boolean> {
    const apply = async (then: readonly KeyOperation[]): Promise<boolean> =>
      (await this.#etcd.repeatableTxn({ compare: [condition], then }, signal)).succeeded;
    try {
      return await apply([...deletions, marker]);
    } catch (error) {
      if (!isFull(error)) throw error;
      return deletions.length === 0 || (await apply(deletions));
    }
  }
}

/**
 * Two members with the same replication slot cannot both stream. This also covers names that differ only in case,
 * which PostgreSQL confuses in synchronous_standby_names.
 * @throws PgcmError `conflict` if a listed member has the slot of the member `name`
 */
function requireOwnSlot(name: string, listed: readonly KeyValue[]): void {
  const slot = slotOf(name);
  const other = listed
    .map(({ key }) => key.slice(memberKeys.members.length))
    .find((one) => slotOf(one) === slot);
  if (other === undefined) return;
  throw new PgcmError(
    'conflict',
    `${name} cannot join the cluster, because its name is too similar to that of the member ${quote(other)}: both would use ` +
      `the replication slot ${slot}. Set another member-name on ${name}, and restart pgcm supervise`,
  );
}

/** Writes this member's status report to etcd. The report disappears some seconds after this process has died. */
export function memberRegistration(
  etcd: Etcd,
  member: string,
  build: string,
  log: Log,
): Registration<MemberReport> {
  const options = {
    key: memberKeys.reports + member,
    serialise: (report: MemberReport) => serialiseReport({ ...report, build }),
    ttl: REPORT_TTL,
    check: refuseNewer,
  };
  return new LeasedRegistration<MemberReport>(etcd, options, log);
}

export const coordinationIn = (kvs: readonly KeyValue[], log: Log): Coordination =>
  coordinationReader(log)(kvs);

/** The function parses a record again only after it has changed, and logs each bad value once. */
function coordinationReader(log: Log): (kvs: readonly KeyValue[]) => Coordination {
  const readers = new Map<string, RecordReader<unknown>>();
  const logged = new LogOnce();
  return (kvs) => {
    const all = <T>(record: JsonRecord<T>, prefix: string, idOf?: (value: T) => string): readonly T[] => {
      const reader = (readers.get(prefix) ?? new RecordReader(record, prefix, idOf)) as RecordReader<T>;
      readers.set(prefix, reader as RecordReader<unknown>);
      const { values, problems } = reader.read(kvs);
      for (const error of problems) if (logged.isNew(prefix, error)) log.warn(events.badValue, { error });
      return values;
    };
    const news = (): BackupNews => ({
      state: all(backupState, backupKeys.state)[0],
      verified: all(verifyState, backupKeys.verified)[0],
      requests: all(backupRequest, backupKeys.requests, ({ kind }) => kind),
    });
    const [spec] = all(clusterSpec, operationKeys.spec);
    const operations = all(operationRecord, operationKeys.operations, ({ id }) => id);
    const runner = kvs.find(({ key }) => key === operationKeys.runner)?.value.toString('utf8');
    const [sortOrder] = all(sortOrderRecord, careKeys.sortOrder);
    const [turn] = all(turnRecord, careKeys.turn);
    const [change] = all(caChange, careKeys.authority);
    const [moveIn] = all(moveInRecord, moveInKey);
    const [imported] = all(importRecord, importKeys.state);
    const notify = notifyIn(kvs);
    const found = {
      ...(notify && { notify }),
      ...(kvs.some(({ key }) => key === notifyKeys.undecided) && { isNotifyUndecided: true }),
      ...(change && { caChange: change }),
      ...(moveIn && { moveIn }),
      ...(imported && { imported }),
      ...(turn && { turn }),
      ...(sortOrder && { sortOrder }),
      ...(spec && { spec }),
      ...(spec?.backup && { backups: news() }),
      ...(operations.length > 0 && { operations }),
      ...(runner !== undefined && { runner }),
      members: all(listedMember, memberKeys.members, (member) => member.name),
      reports: all(memberReport, memberKeys.reports, (report) => report.name),
      moves: all(moveRequest, memberKeys.moves, (move) => move.id),
      maintenance: kvs.some(({ key }) => key === memberKeys.maintenance),
    };
    const newer = kvs.flatMap((kv) => whyNewer(kv)?.message ?? []);
    return newer.length === 0 ? found : { ...found, newer };
  };
}

import { PgcmError } from '../../../../domain/errors.js';
import type {
  Leadership,
  Operation,
  OperationStore,
  RecordChange,
} from '../../../../domain/operations/operation.js';
import type { Revision } from '../../../../domain/routing/route.js';
import type { Spec } from '../../../../domain/operations/spec.js';
import type { Etcd } from '../../client/client.js';
import type { Compare, KeyOperation as Write } from '../../client/kv.js';
import { Lease } from '../../client/lease.js';
import { entitlement } from '../cluster/entitlement-store.js';
import { keys, operationKeys } from '../keys.js';
import { clusterSpec, operationRecord } from './operation-records.js';
import { jobGate } from './job-gate.js';
import { jobsIn } from '../../../../domain/operations/jobs.js';

/** If the member that runs the planner dies, another one continues after this many seconds. */
const RUNNER_TTL = 5;

/** An operation stays this many seconds after its end, so that its command can read the outcome. */
const OUTCOME_TTL = 60;

export class EtcdOperationStore implements OperationStore {
  readonly #etcd: Etcd;
  readonly #masterKey: string;

  constructor(etcd: Etcd, masterKey: string) {
    this.#masterKey = masterKey;
    this.#etcd = etcd;
  }

  async request(operation: Operation, signal: AbortSignal): Promise<void> {
    const key = operationKeys.operations + operation.id;
    // If the key exists, an earlier attempt has written it.
    const then = [{ put: key, value: operationRecord.stored(operation) }];
    await this.#etcd.repeatableTxn({ compare: [{ key, createRevision: 0n }], then }, signal);
  }

  async cancel(id: string, signal: AbortSignal): Promise<boolean> {
    const key = operationKeys.operations + id;
    for (;;) {
      const { kv } = await this.#etcd.get(key, signal);
      const operation = kv && operationRecord.parse(kv.value, key);
      if (kv === undefined || operation === undefined) return false;
      if (operation.isCancelled || operation.outcome !== undefined) return operation.isCancelled;
      const then = [{ put: key, value: operationRecord.stored({ ...operation, isCancelled: true }, kv) }];
      await this.#etcd.repeatableTxn({ compare: [{ key, modRevision: kv.modRevision }], then }, signal);
    }
  }

  async lead(member: string, signal: AbortSignal): Promise<Leadership | undefined> {
    const key = operationKeys.runner;
    const lease = await Lease.grant(this.#etcd, RUNNER_TTL, signal);
    let leadership: Leadership | undefined;
    try {
      const then = [{ put: key, value: member, lease: lease.id }];
      await this.#etcd.repeatableTxn({ compare: [{ key, createRevision: 0n }], then }, signal);
      const { kv } = await this.#etcd.get(key, signal);
      if (kv?.lease === lease.id)
        leadership = new EtcdLeadership(this.#etcd, this.#masterKey, lease, kv.createRevision);
      return leadership;
    } finally {
      // If this fails, the lease expires.
      if (leadership === undefined) await lease.release(new AbortController().signal).catch(() => undefined);
    }
  }
}

class EtcdLeadership implements Leadership {
  readonly #etcd: Etcd;
  readonly #lease: Lease;
  readonly #created: Revision;
  readonly #masterKey: string;

  constructor(etcd: Etcd, masterKey: string, lease: Lease, created: Revision) {
    this.#masterKey = masterKey;
    this.#etcd = etcd;
    this.#lease = lease;
    this.#created = created;
  }

  get lost(): AbortSignal {
    return this.#lease.lost;
  }

  async write(
    before: Operation,
    after: Operation,
    spec: Spec | undefined,
    signal: AbortSignal,
    record?: RecordChange,
  ): Promise<boolean> {
    const etcd = this.#etcd;
    const key = operationKeys.operations + before.id;
    const [{ kv }, runner] = await Promise.all([
      etcd.get(key, signal),
      etcd.get(operationKeys.runner, signal),
    ]);
    if (runner.kv?.createRevision !== this.#created) {
      throw new PgcmError('lock-lost', `${etcd.name}: this member no longer runs the operations`);
    }
    const stored = kv && operationRecord.serialise(operationRecord.parse(kv.value, key));
    if (kv === undefined || stored !== operationRecord.serialise(before)) return false;
    const compare: Compare[] = [
      { key, modRevision: kv.modRevision },
      { key: operationKeys.runner, createRevision: this.#created },
    ];
    // An operation takes its place when it begins, and again when it turns into another kind of job.
    const [[held], [wanted]] = [jobsIn({ operations: [before] }), jobsIn({ operations: [after] })];
    if (wanted !== undefined && wanted.kind !== held?.kind)
      compare.push(...(await jobGate({ etcd, masterKey: this.#masterKey }, wanted)(signal)));
    const lease =
      after.outcome === undefined ? {} : { lease: (await etcd.grantLease(OUTCOME_TTL, signal)).id };
    const then: Write[] = [{ put: key, value: operationRecord.stored(after, kv), ...lease }];
    if (spec !== undefined) {
      const old = await etcd.get(operationKeys.spec, signal);
      compare.push({ key: operationKeys.spec, modRevision: old.kv?.modRevision ?? 0n });
      then.push({ put: operationKeys.spec, value: clusterSpec.stored(spec, old.kv) });
    }
    if (record !== undefined) {
      const old = await etcd.get(keys.entitlement, signal);
      compare.push({ key: keys.entitlement, modRevision: record.expected });
      then.push({ put: keys.entitlement, value: entitlement.stored(record.next, old.kv) });
    }
    return (await etcd.repeatableTxn({ compare, then }, signal)).succeeded;
  }

  release(signal: AbortSignal): Promise<void> {
    return this.#lease.release(signal);
  }
}

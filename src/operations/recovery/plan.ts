import { z } from 'zod';
import type { ListedMember } from '../../domain/cluster/coordination.js';
import type { Entitlement, SeenRecord } from '../../domain/replication/entitlement.js';
import { PgcmError } from '../../domain/errors.js';
import { UNKNOWN_HOST, type Removal } from '../../domain/cluster/hosts.js';
import type { LostHost, RecoveryNotice } from '../../domain/replication/recovery.js';
import { EMPTY_SPEC, memberIn, withMember, type Spec } from '../../domain/operations/spec.js';
import { listedMember } from '../../adapters/etcd/stores/cluster/coordination-store.js';
import { entitlement } from '../../adapters/etcd/stores/cluster/entitlement-store.js';
import { enrolmentKey, removal, removalKey } from '../../adapters/etcd/stores/hosts/host-store.js';
import { careKeys, keys, memberKeys, operationKeys, recoveryKeys } from '../../adapters/etcd/stores/keys.js';
import { clusterSpec, operationRecord } from '../../adapters/etcd/stores/operations/operation-records.js';
import { sortOrderRecord } from '../../adapters/etcd/stores/cluster/sort-order-store.js';
import type { StoredRecord } from '../../adapters/etcd/stores/stored-record.js';
import { allowingToDiffer, type SortOrder } from '../../domain/checks/sort-order.js';
import { storedKeys, type StoredKeys } from './etcd-copy.js';
import { noticeIn, signNotice } from './notices.js';
import type { Sighting } from './verdict.js';
import { kindName } from '../../domain/operations/operation.js';
import type { Lineage } from '../../domain/replication/ancestry.js';

/** What the keys of the cluster say, whether they come from etcd or from this member's copy. */
export interface ClusterKeys {
  readonly record: Entitlement;
  readonly members: readonly ListedMember[];
  readonly spec: Spec | undefined;
  readonly sortOrder: SortOrder | undefined;
  readonly isInMaintenance: boolean;
  /** The kinds of the operations that are running or scheduled. */
  readonly operations: readonly string[];
  readonly notice: RecoveryNotice | undefined;
}

function valuesOf<T>(all: StoredKeys, prefix: string, record: StoredRecord<T>): readonly T[] {
  return all
    .filter(([key]) => key.startsWith(prefix))
    .map(([key, value]) => record.parse(Buffer.from(value), key));
}

export function readKeys(all: StoredKeys, self: string): ClusterKeys {
  const [record] = valuesOf(all, keys.entitlement, entitlement);
  if (record === undefined)
    throw new PgcmError('refused', `etcd has no record of who may be promoted. Run: pgcm adopt ${self}`);
  const [spec] = valuesOf(all, operationKeys.spec, clusterSpec);
  const notice = new Map(all).get(recoveryKeys.notice);
  return {
    record,
    spec,
    members: valuesOf(all, memberKeys.members, listedMember),
    sortOrder: valuesOf(all, careKeys.sortOrder, sortOrderRecord)[0],
    isInMaintenance: all.some(([key]) => key === memberKeys.maintenance) || memberIn(spec, self).maintenance,
    operations: valuesOf(all, operationKeys.operations, operationRecord).map(kindName),
    notice: notice === undefined ? undefined : noticeIn(notice),
  };
}

/** Stored before the first step that cannot be taken back, so that a second run can finish. */
export const recoveryPlan = z.object({
  notice: z.string(),
  lost: z.array(z.string()).readonly(),
  /** One transaction, which decides the recovery. */
  puts: storedKeys,
  deletions: z.array(z.string()).readonly(),
  /** The content of the new etcd. Absent if etcd stays. */
  newEtcd: z
    .object({
      token: z.string(),
      keys: storedKeys,
      apps: z.array(z.string()).readonly(),
      roles: z.array(z.string()).readonly().optional(),
    })
    .optional(),
  isStrict: z.boolean(),
});

export type RecoveryPlan = z.infer<typeof recoveryPlan>;

export const recordIn = ({ puts }: RecoveryPlan): Entitlement => readKeys(puts, '').record;

/**
 * The lost hosts may have gone on, and used further timelines and counters. With this counter, even an earlier release
 * on such a host takes its own record for outdated as soon as it reaches a member.
 */
const COUNTERS_AHEAD = 1_000_000_000;
const TIMELINES_AHEAD = 16;

/** The notice must fit into one request of the API. */
const MAX_LOST = 16;
const MAX_TIMELINES = 8;

export interface RecoveryDecision {
  readonly self: ListedMember;
  readonly all: StoredKeys;
  readonly lost: readonly Sighting[];
  readonly seen: readonly SeenRecord[];
  readonly data: { readonly system: string; readonly lineage: Lineage } & Pick<Entitlement, 'adoptions'>;
  /** Absent if etcd stays. */
  readonly replaced:
    | {
        readonly cluster: string;
        readonly url: string;
        readonly apps: readonly string[];
        readonly roles?: readonly string[] | undefined;
      }
    | undefined;
  /** The survivor has another sort order, and the administrator has confirmed the recovery in spite of that. */
  readonly sortsOtherwise: boolean;
  readonly authorityKey: string | undefined;
  readonly now: Date;
}

export function planFor(decision: RecoveryDecision): Omit<RecoveryPlan, 'isStrict'> {
  const { self, all, lost, replaced, now } = decision;
  const known = readKeys(all, self.name);
  const notice = signNotice(noticeFor(decision, known.notice), decision.authorityKey);
  const before = (key: string): { key: string; value: Buffer } | undefined =>
    all.filter(([one]) => one === key).map(([, value]) => ({ key, value: Buffer.from(value) }))[0];
  const removals = lost.map(({ name, member }): Removal => ({
    kind: 'database',
    name,
    identity: member?.host ?? UNKNOWN_HOST,
    address: member?.address ?? '',
  }));
  const spec = specFor(decision, known);
  const puts: StoredKeys = [
    [keys.entitlement, entitlement.stored(recordFor(decision, known.record), before(keys.entitlement))],
    [recoveryKeys.notice, notice],
    ...removals.map((one) => [removalKey(one), removal.stored(one)] as const),
    ...(spec ? [[operationKeys.spec, clusterSpec.stored(spec, before(operationKeys.spec))] as const] : []),
  ];
  const deletions = [
    keys.topology,
    memberKeys.maintenance,
    // They were planned for hosts that are gone.
    ...all
      .map(([key]) => key)
      .filter((key) => key.startsWith(operationKeys.operations) || key.startsWith(memberKeys.moves)),
    ...lost.flatMap(({ name }) => [memberKeys.members + name, enrolmentKey({ kind: 'database', name })]),
  ];
  const plan = { notice, lost: lost.map(({ name }) => name), puts, deletions };
  if (replaced === undefined) return plan;
  const token = `pgcm-${self.host}-${now.getTime()}`;
  const { apps, roles } = replaced;
  return { ...plan, newEtcd: { token, keys: all, apps, ...(roles && { roles }) } };
}

/** Removes what would prevent the survivor's promotion. Undefined if nothing does. */
function specFor(
  { self: { name }, sortsOtherwise }: RecoveryDecision,
  { spec, sortOrder }: ClusterKeys,
): Spec | undefined {
  const active =
    spec && memberIn(spec, name).maintenance ? withMember(spec, name, { maintenance: false }) : undefined;
  return sortsOtherwise && sortOrder
    ? allowingToDiffer(active ?? spec ?? EMPTY_SPEC, name, sortOrder)
    : active;
}

function recordFor({ self, seen, data }: RecoveryDecision, old: Entitlement): Entitlement {
  const { timeline = 1, position = 0n } = data.lineage.at(-1) ?? {};
  const ours = seen.filter(({ system }) => system === old.system);
  return {
    ...old,
    primary: self.name,
    timeline,
    claim: undefined,
    entitled: new Map([[self.name, position]]),
    adoptions: data.adoptions?.length ? data.adoptions : undefined,
    counter: Math.max(old.counter, ...ours.map(({ counter }) => counter)) + COUNTERS_AHEAD,
    highest: Math.max(old.highest, timeline, ...ours.map((one) => one.timeline)) + TIMELINES_AHEAD,
  };
}

function noticeFor(
  { self, lost, data, replaced, now }: RecoveryDecision,
  earlier: RecoveryNotice | undefined,
): RecoveryNotice {
  const kept = data.lineage.slice(-MAX_TIMELINES);
  const past = { system: data.system, kept, ...(data.adoptions?.length && { adoptions: data.adoptions }) };
  const hosts = lost.flatMap(({ member }): readonly LostHost[] =>
    member === undefined ? [] : [{ name: member.name, host: member.host, api: member.api, ...past }],
  );
  return {
    count: (earlier?.count ?? 0) + 1,
    at: now.toISOString(),
    by: { name: self.name, host: self.host },
    etcd: replaced?.url ?? '',
    replaced: [...(earlier?.replaced ?? []), ...(replaced === undefined ? [] : [replaced.cluster])],
    lost: [...(earlier?.lost ?? []), ...hosts].slice(-MAX_LOST),
  };
}

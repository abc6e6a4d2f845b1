import type { ClusterView } from '../../domain/cluster/cluster.js';
import type { Coordination, ListedMember, MemberReport } from '../../domain/cluster/coordination.js';
import type { TopologyMember, PrimaryFinding, Role, SyncState } from '../../domain/cluster/topology.js';
import type { Entitlement } from '../../domain/replication/entitlement.js';
import type { Milliseconds } from '../../domain/time.js';

export interface NativeState {
  /**
   * The entitlement record in etcd, which names the primary and the promotable members. Undefined if etcd has no such
   * record, or if the record cannot be trusted (see `whyNone`).
   */
  readonly record: Entitlement | undefined;
  /** Why the record in etcd cannot be trusted. Undefined if the record is fine or does not exist. */
  readonly whyNone: string | undefined;
  readonly coordination: Pick<Coordination, 'members' | 'reports'>;
  /** Whether etcd answers. */
  readonly hasQuorum: boolean;
  /** The primary of the record, if it was promoted in this process and its report does not say so yet. */
  readonly promoted?: string | undefined;
  readonly silenceTimeout?: Milliseconds;
}

/** Builds the cluster topology from the entitlement record and the status that each member reports in etcd. */
export function viewOf(known: NativeState): ClusterView {
  const { record, coordination, hasQuorum } = known;
  const { members } = coordination;
  const reports = coordination.reports.map((report) =>
    report.name === known.promoted ? { ...report, primaryOf: record?.timeline ?? 0 } : report,
  );
  return {
    topology: {
      quorum: hasQuorum,
      provenRoutes: true,
      handsOver: true,
      ...(known.silenceTimeout !== undefined && { silenceTimeout: known.silenceTimeout }),
      primary: findPrimary(known),
      members: members.map((member) =>
        memberOf(
          member,
          record,
          reports.find(({ name }) => name === member.name),
        ),
      ),
      data: record && {
        systemIdentifier: record.system,
        timeline: record.timeline,
        ...(record.formerSystems && { generation: record.formerSystems.length }),
      },
    },
    addresses: new Map(members.map(({ name, address }) => [name, address])),
  };
}

function findPrimary({ record, whyNone, coordination, promoted }: NativeState): PrimaryFinding {
  if (record === undefined) {
    return { kind: 'none', why: whyNone ?? 'there is no cluster yet. To create a cluster, run: pgcm create' };
  }
  const { primary, timeline } = record;
  const report = coordination.reports.find(({ name }) => name === primary);
  if (report?.primaryOf === timeline || promoted === primary) return { kind: 'one', name: primary };
  const found =
    report === undefined
      ? 'pgcm on that host is down or cannot reach etcd'
      : `the state of its PostgreSQL is: ${report.state}`;
  return { kind: 'none', why: `${primary} was the last primary, and ${found}` };
}

function memberOf(
  { name }: ListedMember,
  record: Entitlement | undefined,
  report: MemberReport | undefined,
): TopologyMember {
  const role = roleOf(name, record, report);
  const isEntitled = record?.entitled.has(name) === true;
  return {
    name,
    role,
    syncState: syncStateOf(role, isEntitled, report?.streams === true),
    online: report !== undefined,
    unclean: false,
    ...(role === 'standby' && isDraining(report) ? { draining: true } : {}),
    ...(role === 'standby' && report?.sortsOtherwise !== undefined ? { closed: true } : {}),
    ...(report?.suspectsHang === true ? { suspectsHang: true } : {}),
  };
}

function isDraining(report: MemberReport | undefined): boolean {
  return report?.readers === 'leaving' || report?.readers === 'gone';
}

function syncStateOf(role: Role, isEntitled: boolean, streams: boolean): SyncState {
  if (role === 'primary') return 'unknown';
  // A disconnected standby has outdated data. Do not report it as `async`: proxies would assume that it still
  // replicates, and would keep sending read-only clients to it.
  if (role === 'standby' && !streams) return 'unknown';
  return isEntitled && streams ? 'sync' : 'async';
}

function roleOf(name: string, record: Entitlement | undefined, report: MemberReport | undefined): Role {
  if (report === undefined) return 'unknown';
  if (report.primaryOf !== 0) {
    return record?.primary === name && record.timeline === report.primaryOf ? 'primary' : 'unknown';
  }
  return report.state === 'standby' ? 'standby' : 'stopped';
}

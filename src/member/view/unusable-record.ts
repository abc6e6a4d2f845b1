import type { Topology } from '../../domain/cluster/topology.js';
import type { Coordination } from '../../domain/cluster/coordination.js';
import type { EntitlementReading } from '../../domain/replication/entitlement.js';
import type { ManagerInspection } from '../../domain/checks/inspection.js';
import type { Finding } from '../../domain/checks/finding.js';
import { uncoded } from '../../domain/problems/problem.js';
import { clusterFinding } from '../../domain/problems/switchover/cluster.js';

export interface RecordState {
  readonly record: EntitlementReading | undefined;
  /** Why the record must not be used. Undefined if it is fine, or does not exist. */
  readonly whyUntrusted: string | undefined;
}

/**
 * Adds to an inspection what this member cannot use in etcd. A primary keeps committing without a usable entitlement
 * record, so the result takes the primary from the members' reports. This is only for display: a report does not prove
 * that no other member was promoted, so no route may be based on it.
 */
export function withUnusableRecords(
  inspection: ManagerInspection,
  { record, whyUntrusted }: RecordState,
  { reports, newer = [] }: Pick<Coordination, 'reports' | 'newer'>,
): ManagerInspection {
  const obstacles = [...inspection.obstacles, ...newer.map(needsUpgrade)];
  const names = reports.filter(({ primaryOf }) => primaryOf !== 0).map(({ name }) => name);
  const isLost = record?.kind === 'missing' && names.length > 0;
  if (whyUntrusted === undefined && !isLost) return { ...inspection, obstacles };
  const obstacle =
    whyUntrusted !== undefined && record?.kind === 'bad' && record.isNewer === true
      ? needsUpgrade(whyUntrusted)
      : clusterFinding('entitlement-unusable', [], {
          why: whyUntrusted === undefined ? undefined : uncoded(whyUntrusted),
        });
  return {
    ...inspection,
    topology: withPrimaries(inspection.topology, names),
    obstacles: [...obstacles, obstacle],
  };
}

const needsUpgrade = (why: string): Finding =>
  clusterFinding('record-needs-upgrade', [], { why: uncoded(why) });

function withPrimaries(topology: Topology, names: readonly string[]): Topology {
  const [name, another] = names;
  if (name === undefined) return topology;
  return {
    ...topology,
    primary: another === undefined ? { kind: 'one', name } : { kind: 'several', names },
    members: topology.members.map((member) =>
      names.includes(member.name) ? { ...member, role: 'primary', syncState: 'unknown' } : member,
    ),
  };
}

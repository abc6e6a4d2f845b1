import { clusterVerdict, type ClusterSituation } from '../../src/checks/cluster-verdict.js';
import type { MemberStatus } from '../../src/checks/members.js';
import type { PlacedFinding } from '../../src/domain/checks/causes.js';
import type { FindingKind } from '../../src/domain/checks/finding-kinds.js';
import { asNotice, weighed, type Finding } from '../../src/domain/checks/finding.js';
import { judge, type ClusterVerdict } from '../../src/domain/checks/verdict.js';
import { uncoded } from '../../src/domain/problems/problem.js';

/** A finding that is in no catalogue. @param host empty for the whole cluster */
export const finding = (kind: FindingKind, host: string, text = '', wayOut = ''): Finding =>
  weighed({ ...uncoded(text), hosts: host === '' ? [] : [host], wayOut }, kind);

export const notice: typeof finding = (...parts) => asNotice(finding(...parts));

export const ofProxy = (...[kind, id, ...words]: Parameters<typeof finding>): PlacedFinding => ({
  ...finding(kind, id, ...words),
  subject: `proxy ${id}`,
  isOfProxy: true,
});

export const memberAt = (number: number): Pick<MemberStatus, 'name' | 'address' | 'api'> => ({
  name: `pg0${number}`,
  address: `10.77.0.1${number}`,
  api: `10.77.0.1${number}:8080`,
});

const standby = { role: 'standby', online: true, streaming: true, lag: 0, timeline: 4 } as const;

export const pg02: MemberStatus = { ...memberAt(2), ...standby, syncState: 'sync' };
export const pg03: MemberStatus = { ...memberAt(3), ...standby, syncState: 'async' };
export const pg01: MemberStatus = {
  ...{ ...memberAt(1), ...standby },
  ...{ role: 'primary', syncState: 'unknown', streaming: undefined, lag: undefined },
};

/** The verdict on a cluster that is healthy apart from these findings. */
export function verdictOn(
  found: readonly PlacedFinding[],
  more: Partial<ClusterSituation> = {},
): ClusterVerdict {
  const healthy = { members: [pg01, pg02, pg03], proxies: [], entitled: ['pg01', 'pg02'] };
  return clusterVerdict({ ...healthy, ...judge(found), ...more });
}

import type { Finding } from '../../domain/checks/finding.js';
import { clusterFinding } from '../../domain/problems/switchover/cluster.js';

export const MAINTENANCE: Finding = clusterFinding('cluster-in-maintenance', []);

/** The obstacle to report when etcd is unavailable. `silent` lists the URLs of the etcd members that do not answer. */
export function withoutEtcd(silent: readonly string[]): Finding {
  return silent.length === 0
    ? clusterFinding('etcd-without-leader', [])
    : clusterFinding('etcd-majority-lost', [], { urls: silent.toSorted() });
}

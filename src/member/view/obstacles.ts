import type { Finding } from '../../domain/checks/finding.js';
import type { HostAnswer } from '../../domain/cluster/host-probe.js';
import { clusterFinding } from '../../domain/problems/switchover/cluster.js';

export const MAINTENANCE: Finding = clusterFinding('cluster-in-maintenance', []);

/** The obstacle to report when etcd is unavailable. `silent` has the etcd members that do not answer, by their URLs. */
export function withoutEtcd(silent: ReadonlyMap<string, HostAnswer>): Finding {
  const urls = [...silent.keys()].sort();
  if (urls.length === 0) return clusterFinding('etcd-without-leader', []);
  const whose = (port: HostAnswer): readonly string[] => urls.filter((url) => silent.get(url) === port);
  const [unreached, stopped] = [whose('answers'), whose('refuses')];
  return clusterFinding('etcd-majority-lost', [], { urls, unreached, stopped, hostsUp: 1 });
}

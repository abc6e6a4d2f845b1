import { paragraphs, type Line } from '../terminal/lines.js';
import { counted, plain } from '../text/format.js';
import type { ClusterList, ListedCluster } from './clusters.js';
import { problemLines, eachAlone } from './problems.js';
import { table } from './tables.js';
import { finding } from '../../domain/checks/finding.js';

/** The text of `pgcm status --all`. */
export function clusterLines({ clusters, complete }: ClusterList): readonly Line[] {
  const heads = ['CLUSTER', 'PRIMARY', 'MEMBERS', 'FAILOVER TO', 'PROXIES', 'WAITING', 'PROBLEMS'];
  const rows = clusters.map((one) => ({
    cells: cellsOf(one),
    tone: one.problems.length === 0 ? undefined : ('bad' as const),
  }));
  const problems = clusters.flatMap((one) => {
    const subject = labelOf(one);
    const wayOut = 'run on a host of that cluster: pgcm status';
    return one.problems.map((text) => finding('not-known', subject, text, wayOut));
  });
  return paragraphs(
    [verdictOf(clusters)],
    rows.length === 0 ? [] : table(heads, rows),
    problemLines({ title: 'Wrong', tone: 'bad' }, eachAlone(problems)),
    complete
      ? []
      : [{ text: 'Clusters may be missing: this etcd user may not read all keys.', tone: 'doubtful' }],
  );
}

function verdictOf(clusters: readonly ListedCluster[]): Line {
  const troubled = clusters.filter(({ problems }) => problems.length > 0);
  const all = counted(clusters.length, 'cluster');
  if (clusters.length === 0) return { text: 'This etcd has no cluster. Check etcd-endpoints.', tone: 'bad' };
  return troubled.length === 0
    ? { text: `etcd shows no problem in ${all}.`, tone: 'good' }
    : { text: `Not well: etcd shows problems in ${troubled.length} of ${all}.`, tone: 'bad' };
}

function labelOf({ name, namespace }: ListedCluster): string {
  return plain(name ?? (namespace === '' ? '(no name)' : JSON.stringify(namespace)));
}

function cellsOf(cluster: ListedCluster): readonly string[] {
  const { summary, problems } = cluster;
  const figures =
    summary === undefined
      ? ['?', '?', '?', '?', '?']
      : [
          summary.primary ?? 'none',
          `${summary.working} of ${summary.members}`,
          summary.successors === undefined ? '-' : summary.successors.join(', ') || 'none',
          String(summary.proxies),
          String(summary.clientsWaiting),
        ];
  return [labelOf(cluster), ...figures, problems.length === 0 ? 'none' : String(problems.length)];
}

import { paragraphs, type Line } from '../terminal/lines.js';
import { counted, LONGEST_ENTRY, plain, plainUpTo } from '../text/format.js';
import type { ClusterList, ListedCluster } from './clusters.js';
import { problemLines, TONES } from './problems.js';
import { table } from './tables.js';
import { LEVELS } from '../../domain/checks/finding-kinds.js';
import { BEGINNINGS } from '../../domain/problems/judge/verdict.js';

/** The text of `pgcm status --all`. */
export function clusterLines({ clusters, complete }: ClusterList): readonly Line[] {
  const heads = ['CLUSTER', 'PRIMARY', 'MEMBERS', 'FAILOVER TO', 'PROXIES', 'WAITING', 'PROBLEMS'];
  const rows = clusters.map((one) => ({
    cells: cellsOf(one),
    tone: one.verdict.level === 'well' ? undefined : TONES[one.verdict.level],
  }));
  return paragraphs(
    [firstLine(clusters)],
    rows.length === 0 ? [] : table(heads, rows),
    ...clusters.flatMap((one) => problemLines(one.verdict.causes, ` in ${labelOf(one)}`)),
    complete
      ? []
      : [{ text: 'Clusters may be missing: this etcd user may not read all keys.', tone: 'doubtful' }],
  );
}

function firstLine(clusters: readonly ListedCluster[]): Line {
  const sorted = LEVELS.flatMap((level) => clusters.filter(({ verdict }) => verdict.level === level));
  const [worst] = sorted;
  if (worst === undefined) return { text: 'This etcd has no cluster. Check etcd-endpoints.', tone: 'bad' };
  const { level, cause } = worst.verdict;
  const all = counted(clusters.length, 'cluster');
  if (cause === undefined) return { text: `etcd shows no problem in ${all}.`, tone: 'good' };
  const troubled = sorted.filter(({ verdict }) => verdict.level !== 'well').length;
  const text = `${BEGINNINGS[level]} in ${labelOf(worst)}, ${cause.text}. etcd shows problems in ${troubled} of ${all}.`;
  return { text: plainUpTo(LONGEST_ENTRY, text), tone: TONES[level] };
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

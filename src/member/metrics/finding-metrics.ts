import type { JudgedFinding } from '../../domain/checks/verdict.js';
import { gauge, type Metric, type Sample } from '../../domain/metrics.js';

export function findingSamples(findings: readonly JudgedFinding[]): readonly Sample[] {
  const samples = new Map<string, Sample>();
  for (const { kind, level, severity } of findings) {
    const key = [kind, level, severity].join();
    samples.set(key, { labels: { kind, level, severity }, value: (samples.get(key)?.value ?? 0) + 1 });
  }
  return [...samples.values()];
}

export function findingMetrics(read: () => readonly Sample[] | undefined): readonly Metric[] {
  return [
    {
      name: 'pgcm_findings',
      type: 'gauge',
      help: 'Number of findings of pgcm status. The level is problem, unknown or note. The severity is critical, warning or none.',
      labels: ['kind', 'level', 'severity'],
      read: () => read() ?? [],
    },
    gauge(
      'pgcm_cluster_well',
      'Whether pgcm status on this host says that all is well. Missing for some seconds after the first scrape.',
      () => read()?.every(({ labels }) => labels?.['level'] === 'note'),
    ),
  ];
}

import type { ClusterVerdict, JudgedFinding, VerdictLevel } from '../../domain/checks/verdict.js';
import { gauge, type Metric, type Sample } from '../../domain/metrics.js';

export interface HealthSamples {
  readonly level: VerdictLevel;
  readonly findings: readonly Sample[];
}

export function healthSamples(findings: readonly JudgedFinding[], verdict: ClusterVerdict): HealthSamples {
  const samples = new Map<string, Sample>();
  for (const { kind, level, severity } of findings) {
    const key = [kind, level, severity].join();
    samples.set(key, { labels: { kind, level, severity }, value: (samples.get(key)?.value ?? 0) + 1 });
  }
  return { level: verdict.level, findings: [...samples.values()] };
}

export function findingMetrics(read: () => HealthSamples | undefined): readonly Metric[] {
  return [
    {
      name: 'pgcm_findings',
      type: 'gauge',
      help: 'Number of findings of pgcm status. The level is problem, unknown or note. The severity is critical, warning or none.',
      labels: ['kind', 'level', 'severity'],
      read: () => read()?.findings ?? [],
    },
    gauge(
      'pgcm_cluster_well',
      'Whether pgcm status on this host says that all is well. Missing for some seconds after the first scrape.',
      () => {
        const level = read()?.level;
        return level && level === 'well';
      },
    ),
  ];
}

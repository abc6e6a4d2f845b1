import { proxyMetricsOf, type ProxyMetricsParts } from '../../src/daemons/proxy/http.js';
import {
  remoteMetricsOf,
  superviseMetricsOf,
  type SuperviseMetricsParts,
} from '../../src/daemons/supervise/http.js';
import type { Metric } from '../../src/domain/metrics.js';
import { code, replaceGenerated, table } from './markdown.js';

/**
 * Returns each metric together with the daemons that export it. This function reads only the names and descriptions of
 * the metrics, and no values. So empty objects can stand in for the daemon components that normally supply the values.
 */
export function allMetrics(): readonly { readonly metric: Metric; readonly daemons: readonly string[] }[] {
  const byDaemon = {
    supervise: superviseMetricsOf({} as SuperviseMetricsParts),
    proxy: proxyMetricsOf({} as ProxyMetricsParts),
  };
  const byName = new Map(
    Object.values(byDaemon)
      .flat()
      .map((metric) => [metric.name, metric]),
  );
  return [...byName.values()].map((metric) => ({
    metric,
    daemons: Object.entries(byDaemon)
      .filter(([, metrics]) => metrics.some(({ name }) => name === metric.name))
      .map(([daemon]) => daemon),
  }));
}

/** Regenerates the tables of metrics in docs/reference/metrics.md. */
export function withMetricsTable(document: string): string {
  const withPatroni = new Set(remoteMetricsOf({} as SuperviseMetricsParts).map(({ name }) => name));
  const daemonsWith = (name: string, daemons: readonly string[]): string =>
    daemons
      .map((daemon) =>
        daemon === 'supervise' && !withPatroni.has(name) ? 'supervise (not with Patroni)' : daemon,
      )
      .join(' and ');
  const groups = new Map<string, string[][]>();
  for (const {
    metric: { name, type, labels, help },
    daemons,
  } of allMetrics()) {
    const labelled = labels.length === 0 ? '' : ` {${labels.join(', ')}}`;
    const source = daemonsWith(name, daemons);
    groups.set(source, [...(groups.get(source) ?? []), [code(name) + labelled, type, help]]);
  }
  const sections = [...groups].map(
    ([source, rows]) => `## From ${source}\n\n${table([['metric', 'type', 'meaning'], ...rows])}`,
  );
  return replaceGenerated(document, 'metrics', sections.join('\n'));
}

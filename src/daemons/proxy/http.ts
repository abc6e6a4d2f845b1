import type { Log } from '../../domain/log.js';
import type { Metric } from '../../domain/metrics.js';
import type { Etcd } from '../../adapters/etcd/client/client.js';
import { pauseMetrics } from '../../adapters/pgbouncer/pausing/metrics.js';
import type { ProxyDaemon } from './daemon.js';
import { proxyMetrics, type ProxyMetricsSources } from '../../proxy/metrics.js';
import type { RouteApplier } from '../../proxy/routing/route-applier.js';
import type { Certificates } from '../../util/crypto/certificates.js';
import type { Vitals } from '../../util/tasks/vitals.js';
import type { HttpServer, Page } from '../../adapters/telemetry/http-server.js';
import { healthPage } from '../../adapters/telemetry/pages.js';
import {
  authorityMetric,
  certificateMetric,
  processMetrics,
  sourceMetric,
} from '../../adapters/telemetry/process-metrics.js';
import { httpEndpoint } from '../http.js';

export interface ProxyHttpParts {
  /** The value of the option http-address. */
  readonly address: string;
  readonly daemon: ProxyDaemon;
  readonly pages: ReadonlyMap<string, Page>;
  readonly etcd: Pick<Etcd, 'heardAt'>;
  readonly vitals: Vitals;
  readonly version: string;
  readonly certificates: readonly Certificates[];
  readonly log: Log;
}

/** Creates the HTTP server of a proxy. Returns undefined if the option `http-address` is set to `off`. */
export function proxyHttp(parts: ProxyHttpParts): HttpServer | undefined {
  const { address, daemon, etcd, vitals, version, log } = parts;
  const { proxy, pauses, hold, outputs, rehearsal, waiting, loads, answers } = daemon;
  return httpEndpoint({
    daemon: 'proxy',
    address,
    vitals,
    log,
    ready: () => answers.ready(),
    pages: [['/primary', healthPage(() => answers.primary())], ...parts.pages],
    metrics: proxyMetricsOf({
      version,
      certificates: parts.certificates,
      vitals,
      etcd,
      proxy,
      pauses,
      hold,
      outputs,
      rehearsal,
      waiting,
      loads,
    }),
  });
}

export interface ProxyMetricsParts extends ProxyMetricsSources {
  readonly version: string;
  readonly certificates: readonly Certificates[];
  readonly vitals: Vitals;
  readonly etcd: Pick<Etcd, 'heardAt'>;
  readonly proxy: ProxyMetricsSources['proxy'] & Pick<RouteApplier, 'ledAt'>;
  readonly pauses: Parameters<typeof pauseMetrics>[0];
}

/** All metrics of a proxy. */
export function proxyMetricsOf(parts: ProxyMetricsParts): readonly Metric[] {
  const { version, vitals, etcd, proxy, pauses } = parts;
  return [
    ...processMetrics(version, vitals),
    certificateMetric(() => parts.certificates),
    authorityMetric(() => parts.certificates),
    sourceMetric([
      { name: 'etcd', heardAt: () => etcd.heardAt },
      { name: 'pgbouncer', heardAt: () => proxy.ledAt },
    ]),
    ...proxyMetrics(parts),
    ...pauseMetrics(pauses),
  ];
}

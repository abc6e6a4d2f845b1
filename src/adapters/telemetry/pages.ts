import type { Registry } from 'prom-client';
import { quote } from '../../domain/address.js';
import type { HealthAnswer } from '../../domain/checks/health.js';
import type { Metric } from '../../domain/metrics.js';
import { parseSize } from '../../util/text/sizes.js';
import type { Vitals } from '../../util/tasks/vitals.js';
import { plain, type Page, type Reply } from './http-server.js';
import { withoutStatements } from '../../util/text/postgres-texts.js';

/** Answers a health check with 200 or 503, and one line with the reason. */
export function healthPage(check: () => HealthAnswer): Page {
  return () => reply(check());
}

/**
 * Like `healthPage`, but the request can set the maximum replication lag, in bytes of WAL: `?lag=1048576` or
 * `?lag=16MB`. If the request has no `lag`, the maximum is `defaultMaxLag`.
 */
export function lagPage(defaultMaxLag: number, check: (mostLag: number) => HealthAnswer): Page {
  return (query) => {
    const text = query.get('lag');
    const lag = text === null ? defaultMaxLag : bytes(text);
    if (lag === undefined)
      return plain(
        400,
        `lag=${quote(text ?? '')} is not a size: use a number of bytes, or a size such as 16MB`,
      );
    return reply(check(lag));
  };
}

/**
 * Answers 503 if an internal loop of the daemon is stuck. In that case, the daemon also stops notifying the systemd
 * watchdog.
 */
export function alivePage(vitals: Vitals): Page {
  return () => {
    const { stuck } = vitals;
    return stuck === undefined ? plain(200, 'alive') : plain(503, stuck);
  };
}

function reply({ ok, text }: HealthAnswer): Reply {
  return plain(ok ? 200 : 503, withoutStatements(text));
}

function bytes(text: string): number | undefined {
  const size = parseSize(/^\d{1,15}$/.test(text) ? `${text}B` : text);
  return size.ok ? size.value : undefined;
}

/**
 * The metrics for Prometheus. Each request reads their current values from the daemon. The library prom-client is
 * loaded on the first request, which saves memory if the metrics are never scraped.
 *
 * @param onRead called at each request
 */
export function metricsPage(metrics: readonly Metric[], onRead: () => void = () => undefined): Page {
  let created: Promise<Registry> | undefined;
  return async () => {
    onRead();
    created ??= registryOf(metrics);
    const registry = await created;
    return { status: 200, type: registry.contentType, body: await registry.metrics() };
  };
}

/**
 * Creates a new registry, because several daemons may run in one process. The global registry of prom-client would mix
 * their metrics.
 */
async function registryOf(metrics: readonly Metric[]): Promise<Registry> {
  // Import only parts of prom-client. The whole package would need up to 8 MB more memory.
  const { default: Counter } = await import('prom-client/lib/counter.js');
  const { default: Gauge } = await import('prom-client/lib/gauge.js');
  const { default: Registry } = await import('prom-client/lib/registry.js');
  const registry = new Registry();
  for (const { name, type, help, labels, read } of metrics) {
    const common = { name, help, labelNames: [...labels], registers: [registry] };
    if (type === 'gauge') {
      new Gauge({
        ...common,
        collect() {
          this.reset();
          const samples = read();
          // `reset()` sets an unlabelled gauge to 0. If `read()` returned no value, remove this misleading 0.
          if (samples.length === 0 && labels.length === 0) this.remove();
          for (const sample of samples) this.set({ ...sample.labels }, sample.value);
        },
      });
    } else {
      new Counter({
        ...common,
        collect() {
          this.reset();
          for (const sample of read()) this.inc({ ...sample.labels }, sample.value);
        },
      });
    }
  }
  return registry;
}

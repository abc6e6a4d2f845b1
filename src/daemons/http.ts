import { httpPlace } from '../config/network-kinds.js';
import type { Log } from '../domain/log.js';
import type { HealthAnswer } from '../domain/checks/health.js';
import type { Metric } from '../domain/metrics.js';
import type { Vitals } from '../util/tasks/vitals.js';
import { httpServer, type HttpServer, type Page } from '../adapters/telemetry/http-server.js';
import { metricsPage } from '../adapters/telemetry/pages.js';
import { alivePage, healthPage } from '../adapters/telemetry/pages.js';

export interface HttpParts {
  readonly daemon: 'supervise' | 'proxy';
  /** The value of the option http-address. */
  readonly address: string;
  /** Extra pages to serve besides /healthz, /readyz and /metrics. */
  readonly pages: readonly (readonly [path: string, page: Page])[];
  readonly vitals: Vitals;
  readonly ready: () => HealthAnswer;
  readonly metrics: readonly Metric[];
  /** Called each time the metrics are read. */
  readonly onScrape?: () => void;
  readonly log: Log;
}

/** Creates the HTTP server of a daemon. Returns undefined if the option http-address is `off`. */
export function httpEndpoint(parts: HttpParts): HttpServer | undefined {
  const { daemon, address, pages, vitals, ready, metrics, onScrape, log } = parts;
  const place = httpPlace(address, daemon);
  if (place === undefined) return undefined;
  return httpServer({
    ...place,
    address,
    pages: new Map([
      ...pages,
      ['/healthz', alivePage(vitals)],
      ['/readyz', healthPage(ready)],
      ['/metrics', metricsPage(metrics, onScrape)],
    ]),
    log,
  });
}

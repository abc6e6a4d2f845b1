import { hostname } from 'node:os';
import { patienceOf } from '../../checks/slow-node.js';
import { httpPlace } from '../../config/network-kinds.js';
import { options, type ConfigOf } from '../../config/options.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import type { Page } from '../../adapters/telemetry/http-server.js';
import { packageFile } from '../../util/files/package-root.js';
import type { Service } from '../../util/tasks/service-group.js';
import { Feed } from '../../web/feed.js';
import { webPages } from '../../web/routes.js';
import type { Milliseconds } from '../../domain/time.js';

export interface WebPage {
  readonly pages: readonly (readonly [path: string, page: Page])[];
  readonly services: readonly Service[];
}

export interface CollectorInput {
  readonly config: ConfigOf<'supervise'>;
  readonly patience: Milliseconds;
  /** A default list is told by its identity, which does not reach another process. */
  readonly hasEndpoints: boolean;
}

export function collectorInput(config: ConfigOf<'supervise'>, asker: 'view' | 'command'): CollectorInput {
  const hasEndpoints = config['failover-api-endpoints'] !== options['failover-api-endpoints'].default;
  return { config, patience: patienceOf(config['health-check-timeout'], asker), hasEndpoints };
}

/** The web page of `pgcm supervise`. web-collector.ts collects its data. */
export function webPage(config: ConfigOf<'supervise'>, build: string, log: Log): WebPage {
  if (config['web-page-queries'])
    log.warn(events.configWarning, {}, 'web-page-queries has no effect, because pgcm stores no statements');
  if (!config['web-page']) return { pages: [], services: [] };
  const feed = new Feed({
    program: packageFile('dist', 'pgcm', 'web-collector.js'),
    input: collectorInput(config, 'view'),
    log,
  });
  const listensOn = httpPlace(config['http-address'], 'supervise')?.host ?? '';
  const hosts = [hostname(), config['member-name'], listensOn, ...config['web-page-hosts']];
  return {
    pages: webPages({ feed, build, hosts }),
    services: [feed],
  };
}

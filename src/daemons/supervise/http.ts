import { etcdAlarms } from '../../adapters/etcd/alarms.js';
import type { Etcd } from '../../adapters/etcd/client/client.js';
import { askVoters } from '../../adapters/etcd/voters.js';
import { pauseMetrics } from '../../adapters/pgbouncer/pausing/metrics.js';
import { healthPage, lagPage } from '../../adapters/telemetry/pages.js';
import {
  authorityMetric,
  certificateMetric,
  processMetrics,
  sourceMetric,
  type MetricSource,
} from '../../adapters/telemetry/process-metrics.js';
import type { ConfigOf } from '../../config/options.js';
import { httpEndpoint } from '../http.js';
import type { SuperviseDaemon } from './daemon.js';
import type { RemoteDaemon } from './remote-daemon.js';
import type { WebPage } from './web-page.js';
import type { Log } from '../../domain/log.js';
import type { Metric } from '../../domain/metrics.js';
import type { Bouncer } from '../../domain/routing/bouncer.js';
import type { HistoryFeed } from '../../domain/stores.js';
import { clusterReady, NodeAnswers } from '../../member/api/node-answers.js';
import { careMetrics } from '../../member/metrics/care-metrics.js';
import { connectionMetrics } from '../../member/metrics/connection-metrics.js';
import {
  clusterMetrics,
  superviseMetrics,
  type SuperviseMetricsSources,
} from '../../member/metrics/metrics.js';
import { BouncerWatch } from '../../member/observe/bouncer-watch.js';
import {
  alarmMetric,
  checkupMetrics,
  CheckupWatch,
  votersMetric,
  type CheckupWatchOptions,
} from '../../member/observe/checkup-watch.js';
import type { ClusterWatch } from '../../member/observe/cluster-watch.js';
import { HistoryWatch } from '../../member/observe/history-watch.js';
import type { PostgresMonitor } from '../../member/observe/postgres-monitor.js';
import type { Certificates } from '../../util/crypto/certificates.js';
import type { Service } from '../../util/tasks/service-group.js';
import type { Vitals } from '../../util/tasks/vitals.js';
import type { HealthWatch } from './health-watch.js';
import { findingMetrics } from '../../member/metrics/finding-metrics.js';

export interface SuperviseHttpParts {
  readonly config: Pick<
    ConfigOf<'supervise'>,
    'http-address' | 'max-replica-lag' | 'etcd-timeout' | 'pgbouncer-timeout'
  >;
  readonly etcd: Etcd;
  readonly local: Omit<NonNullable<CheckupWatchOptions['local']>, 'postgres'>;
  readonly history: HistoryFeed;
  readonly hosts?: CheckupWatchOptions['hosts'];
  readonly vitals: Vitals;
  readonly version: string;
  readonly findings: HealthWatch['samples'];
  readonly certificates: readonly Certificates[];
  readonly log: Log;
  readonly bouncers: readonly Bouncer[];
  readonly daemon: SuperviseDaemon;
  readonly web: WebPage;
}

export interface SuperviseHttp {
  readonly services: readonly Service[];
  readonly listening: Promise<unknown>;
}

export interface RemoteHttpParts extends Omit<
  SuperviseHttpParts,
  'config' | 'bouncers' | 'daemon' | 'local'
> {
  readonly config: Pick<ConfigOf<'supervise'>, 'http-address' | 'etcd-timeout'>;
  readonly daemon: RemoteDaemon;
}

/**
 * Creates the HTTP server for a `pgcm supervise` that monitors remote PostgreSQL servers. There is no local PostgreSQL,
 * so endpoints such as /primary and /replica do not exist.
 */
export function remoteHttp(parts: RemoteHttpParts): SuperviseHttp | undefined {
  const { config, etcd, vitals, version, log, daemon, web } = parts;
  const { cluster, publisher, janitor } = daemon;
  const history = new HistoryWatch({ history: parts.history, log, timeout: config['etcd-timeout'] });
  const checkups = new CheckupWatch({
    alarms: etcdAlarms(etcd),
    voters: (on) => askVoters(etcd, on),
    etcdTimeout: config['etcd-timeout'],
  });
  const server = httpEndpoint({
    daemon: 'supervise',
    address: config['http-address'],
    pages: web.pages,
    vitals,
    ready: () => clusterReady(publisher.published, cluster),
    metrics: remoteMetricsOf({
      version,
      certificates: parts.certificates,
      findings: parts.findings,
      vitals,
      etcd,
      publisher,
      cluster,
      janitor,
      history,
      checkups,
    }),
    onScrape: () => [history, checkups].forEach((watch) => watch.scraped()),
    log,
  });
  return server && { services: [server, history, checkups, ...web.services], listening: server.listening };
}

/**
 * Creates the HTTP server for `pgcm supervise`, plus the background tasks that the server needs. Returns undefined if
 * the option `http-address` is `off`.
 */
export function superviseHttp(parts: SuperviseHttpParts): SuperviseHttp | undefined {
  const { config, etcd, vitals, version, log, bouncers, daemon, web } = parts;
  const { cluster, publisher, monitor: postgres, replication, janitor, keeper, member } = daemon;
  const mostLag = config['max-replica-lag'];
  const reached = new BouncerWatch({ bouncers, timeout: config['pgbouncer-timeout'] });
  const history = new HistoryWatch({ history: parts.history, log, timeout: config['etcd-timeout'] });
  const checkups = new CheckupWatch({
    alarms: etcdAlarms(etcd),
    voters: (on) => askVoters(etcd, on),
    etcdTimeout: config['etcd-timeout'],
    local: { ...parts.local, postgres },
    hosts: parts.hosts,
  });
  const answers = new NodeAnswers({ postgres, publisher, bouncers: reached, cluster });
  const server = httpEndpoint({
    daemon: 'supervise',
    address: config['http-address'],
    pages: [
      ['/primary', healthPage(() => answers.primary())],
      ['/replica', lagPage(mostLag, (lag) => answers.replica(lag))],
      ['/sync', lagPage(mostLag, (lag) => answers.sync(lag))],
      ['/read-only', lagPage(mostLag, (lag) => answers.readOnly(lag))],
      ...web.pages,
    ],
    vitals,
    ready: () => answers.ready(),
    metrics: superviseMetricsOf({
      certificates: parts.certificates,
      findings: parts.findings,
      version,
      vitals,
      etcd,
      publisher,
      cluster,
      postgres,
      replication,
      reached,
      janitor,
      history,
      keeper,
      answers,
      mostLag,
      checkups,
      disk: member?.observing.disk,
      longestSilence: member && (() => member.observing.host.longestSilence),
      coordination: member && (() => member.shared.coordination),
    }),
    onScrape: () => [history, checkups].forEach((watch) => watch.scraped()),
    log,
  });
  return (
    server && { services: [server, reached, history, checkups, ...web.services], listening: server.listening }
  );
}

export interface SuperviseMetricsParts extends SuperviseMetricsSources {
  readonly version: string;
  readonly findings: HealthWatch['samples'];
  readonly certificates: readonly Certificates[];
  readonly vitals: Vitals;
  readonly etcd: Pick<Etcd, 'heardAt'>;
  readonly cluster: SuperviseMetricsSources['cluster'] & Pick<ClusterWatch, 'seenAt'>;
  readonly postgres: SuperviseMetricsSources['postgres'] & Pick<PostgresMonitor, 'answeredAt'>;
  readonly reached: Pick<BouncerWatch, 'answeredAt'>;
  readonly checkups: Pick<CheckupWatch, 'checked'>;
  readonly keeper: Parameters<typeof pauseMetrics>[0];
}

/**
 * All metrics of `pgcm supervise`. Their values are read from `parts` only at scrape time. This lets the documentation
 * generator list the metrics without starting the daemon.
 */
export function superviseMetricsOf(parts: SuperviseMetricsParts): readonly Metric[] {
  const { version, vitals, etcd, cluster, postgres, reached, janitor, keeper } = parts;
  return [
    ...processMetrics(version, vitals),
    certificateMetric(() => parts.certificates),
    authorityMetric(() => parts.certificates),
    sourceMetric([
      ...clusterSources({ etcd, cluster, janitor }),
      { name: 'postgres', heardAt: () => postgres.answeredAt },
      { name: 'pgbouncer', heardAt: () => reached.answeredAt },
    ]),
    ...superviseMetrics(parts),
    alarmMetric(parts),
    votersMetric(parts),
    ...findingMetrics(parts.findings),
    ...checkupMetrics(parts),
    ...connectionMetrics(parts),
    ...careMetrics(parts),
    ...pauseMetrics(keeper),
  ];
}

/** All metrics of a `pgcm supervise` that monitors remote PostgreSQL servers. */
export function remoteMetricsOf(
  parts: Pick<
    SuperviseMetricsParts,
    | 'version'
    | 'certificates'
    | 'vitals'
    | 'etcd'
    | 'publisher'
    | 'cluster'
    | 'janitor'
    | 'history'
    | 'checkups'
    | 'findings'
  >,
): readonly Metric[] {
  return [
    ...processMetrics(parts.version, parts.vitals),
    certificateMetric(() => parts.certificates),
    authorityMetric(() => parts.certificates),
    sourceMetric(clusterSources(parts)),
    ...clusterMetrics(parts),
    alarmMetric(parts),
    votersMetric(parts),
    ...findingMetrics(parts.findings),
  ];
}

function clusterSources({
  etcd,
  cluster,
  janitor,
}: Pick<SuperviseMetricsParts, 'etcd' | 'cluster' | 'janitor'>): readonly MetricSource[] {
  return [
    { name: 'etcd', heardAt: () => etcd.heardAt },
    { name: 'cluster_manager', heardAt: () => cluster.seenAt },
    { name: 'moves', heardAt: () => janitor.seen?.at },
  ];
}

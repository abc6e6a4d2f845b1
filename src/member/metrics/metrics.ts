import { newsOf } from '../../domain/backup/backup-schedule.js';
import { agesOf, backupStanding, type BackupAges } from '../../domain/backup/backup-standing.js';
import type { Coordination } from '../../domain/cluster/coordination.js';
import { counter, counterBy, gauge, gaugeBy, type Metric } from '../../domain/metrics.js';
import type { RouteReading } from '../../domain/stores.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import type { ClusterWatch } from '../observe/cluster-watch.js';
import type { DiskCheck } from '../observe/disk-check.js';
import type { HistoryWatch } from '../observe/history-watch.js';
import type { Janitor } from '../api/janitor.js';
import type { NodeAnswers } from '../api/node-answers.js';
import type { PostgresMonitor } from '../observe/postgres-monitor.js';
import type { Publisher } from '../publish/publisher.js';
import type { ReplicationManager } from '../replication/replication-manager.js';

export interface SuperviseMetricsSources {
  readonly answers: Pick<NodeAnswers, 'primary' | 'replica' | 'sync' | 'readOnly' | 'ready'>;
  readonly publisher: Pick<Publisher, 'published' | 'publishedAt'>;
  readonly cluster: Pick<ClusterWatch, 'recent'>;
  readonly postgres: Pick<PostgresMonitor, 'role' | 'replication'>;
  readonly janitor: Pick<Janitor, 'seen'>;
  readonly history: Pick<HistoryWatch, 'outcomes' | 'last'>;
  readonly replication: Pick<ReplicationManager, 'known' | 'manages' | 'held'>;
  readonly disk?: Pick<DiskCheck, 'timings'> | undefined;
  readonly longestSilence?: (() => Milliseconds) | undefined;
  readonly coordination?: (() => Coordination | undefined) | undefined;
  /** The option `max-replica-lag`. */
  readonly mostLag: number;
}

/** The quorum metric is omitted if the cluster manager's last answer is older than this. */
const MAX_VIEW_AGE: Milliseconds = 10_000;

export function superviseMetrics(sources: SuperviseMetricsSources): readonly Metric[] {
  return [
    ...clusterMetrics(sources),
    ...ofNode(sources),
    ...ofDisks(sources),
    ...ofEntitlement(sources),
    ...ofBackups(sources),
  ];
}

/** The metrics that do not need a PostgreSQL on this host. */
export function clusterMetrics(
  sources: Pick<SuperviseMetricsSources, 'publisher' | 'cluster' | 'janitor' | 'history'>,
): readonly Metric[] {
  return [...ofRoute(sources), quorum(sources), ...ofSwitchovers(sources)];
}

function quorum({ cluster }: Pick<SuperviseMetricsSources, 'cluster'>): Metric {
  return gauge(
    'pgcm_cluster_quorum',
    'Whether this node has quorum. Missing if the cluster manager does not answer.',
    () => cluster.recent(MAX_VIEW_AGE)?.topology.quorum,
  );
}

function ofRoute({ publisher }: Pick<SuperviseMetricsSources, 'publisher'>): readonly Metric[] {
  return [
    gauge('pgcm_route_revision', 'The etcd revision of the published route.', () =>
      revisionOf(publisher.published),
    ),
    gauge(
      'pgcm_route_age_seconds',
      'Time since this daemon learned of the published route.',
      () => publisher.publishedAt && (monotonic() - publisher.publishedAt) / 1_000,
    ),
  ];
}

function revisionOf(reading: RouteReading | undefined): number | undefined {
  return reading?.kind === 'route' ? Number(reading.route.revision) : undefined;
}

function ofNode({ answers, postgres, mostLag }: SuperviseMetricsSources): readonly Metric[] {
  const replication = (): { receiving: boolean; lag: number | undefined } | undefined =>
    postgres.replication.kind === 'known' ? postgres.replication.replication : undefined;
  return [
    gaugeBy(
      'check',
      'pgcm_check_ok',
      'The result of each health check: 1 for HTTP 200, 0 for HTTP 503.',
      () => [
        ['primary', answers.primary().ok],
        ['replica', answers.replica(mostLag).ok],
        ['sync', answers.sync(mostLag).ok],
        ['read-only', answers.readOnly(mostLag).ok],
        ['ready', answers.ready().ok],
      ],
    ),
    gauge(
      'pgcm_postgres_up',
      'Whether PostgreSQL on this node answered the last poll.',
      () => postgres.role.kind === 'answered',
    ),
    gauge(
      'pgcm_postgres_in_recovery',
      'Whether PostgreSQL on this node is in recovery (1 on a standby). Missing if PostgreSQL does not answer.',
      () => (postgres.role.kind === 'answered' ? postgres.role.inRecovery : undefined),
    ),
    gauge(
      'pgcm_replica_receiving',
      'Whether the standby on this node receives WAL. Missing on a primary.',
      () => replication()?.receiving,
    ),
    gauge(
      'pgcm_replica_lag_bytes',
      'WAL that the standby on this node has not replayed yet. Missing on a primary, and while the lag is not known.',
      () => replication()?.lag,
    ),
  ];
}

function ofDisks({ disk }: SuperviseMetricsSources): readonly Metric[] {
  return [
    gaugeBy(
      'path',
      'pgcm_disk_write_seconds',
      'How long the latest synced write has taken on each file system of this member. It grows while the disk hangs. Missing unless pgcm runs PostgreSQL.',
      () => (disk?.timings ?? []).map(({ path, latest }) => [path, latest / 1_000]),
    ),
    gaugeBy(
      'path',
      'pgcm_disk_faulty',
      'Whether this file system hangs, or fails to write. Missing unless pgcm runs PostgreSQL.',
      () => (disk?.timings ?? []).map(({ path, fault }) => [path, fault !== undefined]),
    ),
  ];
}

function ofEntitlement({ replication, longestSilence }: SuperviseMetricsSources): readonly Metric[] {
  return [
    gauge(
      'pgcm_primary_longest_silence_seconds',
      "The longest time for which the primary's host did not answer this member and then came back, since this daemon started. Compare it with silence-timeout. Missing unless pgcm runs PostgreSQL.",
      () => longestSilence && longestSilence() / 1_000,
    ),
    gauge(
      'pgcm_entitled_members',
      'Number of members that may be promoted, including the primary. Missing if etcd has no entitlement record.',
      () => (replication.known?.kind === 'record' ? replication.known.record.entitled.size : undefined),
    ),
    gauge(
      'pgcm_replication_managed',
      'Whether this node decides which standbys may be promoted. Only the node of the primary does this.',
      () => replication.manages,
    ),
    counter(
      'pgcm_replication_barrier_seconds_total',
      'Total time for which pgcm has blocked commits on this node to add a standby to the members that may be promoted.',
      () => replication.held / 1_000,
    ),
  ];
}

function ofBackups({ coordination }: SuperviseMetricsSources): readonly Metric[] {
  const known = (): Coordination | undefined => {
    const found = coordination?.();
    return found?.spec?.backup?.isOn === true ? found : undefined;
  };
  const age = (name: keyof BackupAges) => (): number | undefined => {
    const ms = agesOf(newsOf(known() ?? {}), Date.now())[name];
    return ms === undefined ? undefined : ms / 1_000;
  };
  return [
    gauge(
      'pgcm_backups_enabled',
      'Whether pgcm makes backups. Missing unless pgcm runs PostgreSQL.',
      () => coordination?.() && known() !== undefined,
    ),
    gauge(
      'pgcm_backup_age_seconds',
      'Time since the end of the last backup. Missing if there is none.',
      age('backup'),
    ),
    gauge(
      'pgcm_archive_age_seconds',
      'Time since the primary last archived WAL. It is updated once a minute. Missing without backups.',
      age('archived'),
    ),
    gauge(
      'pgcm_verified_restore_age_seconds',
      'Time since the last test of a restore has passed. Missing if none has.',
      age('verified'),
    ),
    gauge(
      'pgcm_backup_problems',
      'Number of problems with the backups that pgcm status reports. Missing without backups.',
      () => {
        const found = known();
        return found && backupStanding(found, Date.now()).problems.length;
      },
    ),
  ];
}

function ofSwitchovers({
  janitor,
  history,
}: Pick<SuperviseMetricsSources, 'janitor' | 'history'>): readonly Metric[] {
  return [
    gauge(
      'pgcm_move_constraints',
      'A switchover stores a request to move the primary in the cluster manager. This is the number of requests that are still there. Normally 0 outside a switchover.',
      () => janitor.seen?.moves,
    ),
    counterBy(
      'outcome',
      'pgcm_switchovers_total',
      'Number of switchovers that have ended since these metrics were first scraped. Each host counts the switchovers of the whole cluster.',
      () => [...history.outcomes],
    ),
    gauge(
      'pgcm_switchover_last_start_timestamp_seconds',
      'The start time of the last switchover, in seconds since 1970.',
      () => history.last && Date.parse(history.last.startedAt) / 1_000,
    ),
    gauge(
      'pgcm_switchover_last_pause_seconds',
      'How long clients were paused in the last switchover.',
      () => history.last && history.last.pause / 1_000,
    ),
    gaugeBy(
      'phase',
      'pgcm_switchover_last_phase_seconds',
      'How long each phase of the last switchover took.',
      () => phasesOf(history.last?.steps ?? []),
    ),
  ];
}

/**
 * Returns the seconds spent in each step. The step names become metric labels, so names with unusual characters
 * (perhaps from another pgcm version) are skipped.
 */
function phasesOf(
  steps: readonly { readonly name: string; readonly ms: Milliseconds }[],
): ReadonlyMap<string, number> {
  const seconds = new Map<string, number>();
  for (const { name, ms } of steps) {
    if (/^[a-z][a-z -]{0,31}$/.test(name)) seconds.set(name, (seconds.get(name) ?? 0) + ms / 1_000);
  }
  return seconds;
}

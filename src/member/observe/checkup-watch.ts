import { createHash } from 'node:crypto';
import {
  whyOutdated,
  type Checkup,
  type Doctor,
  type EtcdAlarms,
  type Setting,
} from '../../domain/checks/checkup.js';
import type { MemberReport } from '../../domain/cluster/coordination.js';
import { gauge, gaugeBy, type Metric } from '../../domain/metrics.js';
import type { Limit, Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import { runWithDeadline, sleep } from '../../util/time/deadline.js';
import { Latest } from '../../util/tasks/latest.js';
import type { Service } from '../../util/tasks/service-group.js';
import type { PostgresMonitor } from './postgres-monitor.js';
import type { HostReport, HostReports } from '../../domain/operations/upkeep.js';
import type { Voter } from '../../domain/checks/rehearsal.js';
import { superviseRounds } from '../../util/tasks/rounds.js';

export interface CheckupWatchOptions {
  readonly alarms: EtcdAlarms;
  readonly voters?: (signal: AbortSignal) => Promise<readonly Voter[] | undefined>;
  readonly etcdTimeout: Limit;
  readonly hosts?: HostReports | undefined;
  /** Undefined on a host without PostgreSQL. */
  readonly local?: {
    readonly doctor: Pick<Doctor, 'checkup'>;
    readonly postgres: Pick<PostgresMonitor, 'role' | 'replication'>;
    /** Reads this member's report from etcd. */
    readonly report: (signal: AbortSignal) => Promise<MemberReport | undefined>;
  };
}

/** Each value is undefined if it could not be read. */
export interface CheckupResult {
  readonly alarms?: readonly string[] | undefined;
  readonly voters?: readonly Voter[] | undefined;
  readonly checkup?: Checkup | undefined;
  readonly report?: MemberReport | undefined;
  readonly isOutdated?: boolean | undefined;
  readonly hosts?: readonly HostReport[] | undefined;
}

const IDLE_AFTER: Milliseconds = 600_000;

/** Repeats the checkup for the metrics, as long as somebody scrapes them. A scrape itself never waits for a query. */
export class CheckupWatch implements Service {
  readonly name = 'checkup-watch';
  readonly #options: CheckupWatchOptions;
  readonly #scrapedAt = new Latest<Milliseconds>(-Infinity);
  #checked: CheckupResult = {};

  constructor(options: CheckupWatchOptions) {
    this.#options = options;
  }

  get checked(): CheckupResult {
    return this.#checked;
  }

  scraped(): void {
    this.#scrapedAt.set(monotonic());
  }

  async run(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      if (monotonic() - this.#scrapedAt.value > IDLE_AFTER) {
        this.#checked = {};
        await this.#scrapedAt.changed(undefined, signal);
      } else {
        const [checked, hosts, voters] = await Promise.all([
          this.#check(signal),
          this.#hosts(signal),
          this.#options.voters?.(signal).catch(() => undefined),
        ]);
        this.#checked = { ...checked, ...(hosts && { hosts }), ...(voters && { voters }) };
        await sleep(superviseRounds.checkup, signal);
      }
    }
  }

  async #hosts(signal: AbortSignal): Promise<CheckupResult['hosts']> {
    const { hosts, etcdTimeout } = this.#options;
    return (
      hosts && runWithDeadline('etcd', etcdTimeout, signal, (on) => hosts.list(on)).catch(() => undefined)
    );
  }

  async #check(signal: AbortSignal): Promise<CheckupResult> {
    const { alarms: source, etcdTimeout, local } = this.#options;
    // pgcm_source_age_seconds shows that etcd does not answer.
    const read = <T>(work: (on: AbortSignal) => Promise<T>): Promise<T | undefined> =>
      runWithDeadline('etcd', etcdTimeout, signal, work).catch(() => undefined);
    const [alarms, checkup] = await Promise.all([
      read((on) => source.list(on)),
      local?.doctor.checkup(signal),
    ]);
    if (local === undefined || checkup?.runsPostgres !== true) return { alarms, checkup };
    const report = await read(local.report);
    const { role, replication } = local.postgres;
    if (report === undefined || role.kind !== 'answered') return { alarms, checkup, report };
    const receiving = replication.kind === 'known' ? replication.replication.receiving : report.streams;
    const isOutdated = whyOutdated(report, { inRecovery: role.inRecovery, receiving }) !== undefined;
    return { alarms, checkup, report, isOutdated };
  }
}

interface Source {
  readonly checkups: Pick<CheckupWatch, 'checked'>;
}

export function alarmMetric({ checkups }: Source): Metric {
  return gauge(
    'pgcm_etcd_alarms',
    'Number of alarms in etcd, such as NOSPACE. While there is one, etcd refuses writes, and no failover works.',
    () => checkups.checked.alarms?.length,
  );
}

export function votersMetric({ checkups }: Source): Metric {
  return gauge(
    'pgcm_etcd_members_down',
    'Number of voting members of etcd that do not answer this node, have lost the others, or store no writes. A witness is one of them.',
    () => checkups.checked.voters?.filter(({ works }) => !works).length,
  );
}

export function checkupMetrics({ checkups }: Source): readonly Metric[] {
  const checkup = (): Checkup | undefined => checkups.checked.checkup;
  const server = (): Checkup['server'] => checkup()?.server;
  const queues = (): readonly (readonly [string, Checkup['spool']])[] => [
    ['postgres', server()?.archive],
    ['spool', checkup()?.spool],
  ];
  const ofReport = (has: (report: MemberReport) => boolean): boolean | undefined =>
    checkups.checked.report && has(checkups.checked.report);
  return [
    gauge(
      'pgcm_config_errors',
      "Number of errors in PostgreSQL's configuration files. Missing if pgcm's role may not read them.",
      () =>
        server()?.denied.includes('pg_file_settings') === true ? undefined : server()?.configErrors.length,
    ),
    gauge(
      'pgcm_settings_pending_restart',
      'Number of settings whose configured value is not in effect until a restart.',
      () => server()?.pendingRestart.length,
    ),
    gaugeBy(
      'of',
      'pgcm_settings_checksum',
      'A checksum of the settings that should be the same on all members: those of "postgres", and those of "pgcm", such as sync-mode.',
      () => [
        ['postgres', checksumOf(server()?.settings)],
        ['pgcm', checksumOf(checkup()?.options)],
      ],
    ),
    gauge(
      'pgcm_commits_waiting',
      'Whether commits on this node wait for a standby that is missing or does not answer.',
      () => server() && server()?.commitsWait !== undefined,
    ),
    gauge(
      'pgcm_postgres_read_only',
      'Whether default_transaction_read_only is on for the whole server.',
      () => server()?.readOnly,
    ),
    gauge(
      'pgcm_weak_synchronous_commit',
      'Number of places (the server, roles, databases) where synchronous_commit is weaker than "on".',
      () => server()?.weakCommits.length,
    ),
    gauge(
      'pgcm_replica_replay_paused',
      'Whether the replay of WAL is paused on this node.',
      () => server()?.replayPaused,
    ),
    gaugeBy(
      'queue',
      'pgcm_archive_waiting_files',
      'WAL files that wait for the archive: in the queue of "postgres", or in the "spool" that pgcm keeps on a former primary.',
      () => queues().map(([name, queue]) => [name, queue?.files]),
    ),
    gaugeBy(
      'queue',
      'pgcm_archive_oldest_waiting_seconds',
      'How long the oldest WAL file has waited for the archive.',
      () => queues().map(([name, queue]) => [name, queue && queue.age / 1_000]),
    ),
    gaugeBy('queue', 'pgcm_archive_failing', 'Whether the last attempt to archive a WAL file failed.', () =>
      queues().map(([name, queue]) => [name, queue && queue.error !== undefined]),
    ),
    gaugeBy(
      'disk',
      'pgcm_disk_free_bytes',
      'Free space on the disk of the "data" directory, and of the "wal".',
      () => (checkup()?.disks ?? []).map(({ holds, free }) => [holds, free]),
    ),
    gaugeBy(
      'disk',
      'pgcm_disk_size_bytes',
      'The size of the disk of the "data" directory, and of the "wal".',
      () => (checkup()?.disks ?? []).map(({ holds, size }) => [holds, size]),
    ),
    gaugeBy('slot', 'pgcm_slot_retained_bytes', 'WAL that each replication slot keeps on this node.', () =>
      (server()?.slots ?? []).map(({ name, retained }) => [name, retained]),
    ),
    gaugeBy(
      'slot',
      'pgcm_slot_xmin_age',
      'For how many transactions each replication slot has held back VACUUM.',
      () => (server()?.slots ?? []).map(({ name, xminAge }) => [name, xminAge]),
    ),
    gaugeBy(
      'of',
      'pgcm_id_age',
      'The age of the oldest "transaction" ID and "multixact" ID that VACUUM has not frozen. At about 2.1 billion, PostgreSQL assigns no more.',
      () => (server()?.idAges ?? []).map(({ of, age }) => [of, age]),
    ),
    gauge(
      'pgcm_report_outdated',
      'Whether the report of this member in etcd contradicts its PostgreSQL. Only if pgcm runs PostgreSQL.',
      () => checkups.checked.isOutdated,
    ),
    gauge(
      'pgcm_member_unfit',
      'Whether this member reports that it could not be promoted. Only if pgcm runs PostgreSQL.',
      () => ofReport(({ unfit }) => unfit !== undefined),
    ),
    gauge(
      'pgcm_member_rehearsal_failures',
      'Number of things that would not work with this standby as the primary, according to the rehearsal. Only if pgcm runs PostgreSQL.',
      () => checkups.checked.report && (checkups.checked.report.rehearsal?.failures ?? 0),
    ),
    gaugeBy(
      'build',
      'pgcm_member_build_info',
      'Always 1. The label contains the ID of the build of pgcm.',
      () => {
        const build = checkup()?.build;
        return build === undefined ? [] : [[build, 1]];
      },
    ),
  ];
}

function checksumOf(settings: readonly Setting[] | undefined): number | undefined {
  return settings && createHash('sha256').update(JSON.stringify(settings)).digest().readUInt32BE();
}

import type { Coordination } from '../../domain/cluster/coordination.js';
import { gauge, type Metric } from '../../domain/metrics.js';
import { certificateKinds, certificatesIn } from '../../domain/operations/upkeep.js';
import type { CheckupWatch } from '../observe/checkup-watch.js';

interface Source {
  readonly checkups: Pick<CheckupWatch, 'checked'>;
  readonly coordination?: (() => Coordination | undefined) | undefined;
}

/** The metrics about updates and certificates. */
export function careMetrics({ checkups, coordination }: Source): readonly Metric[] {
  return [
    {
      name: 'pgcm_cluster_certificate_expiry_timestamp_seconds',
      type: 'gauge',
      help: 'For each kind of certificate, the earliest expiry time on any host of pgcm init or pgcm join, in seconds since 1970.',
      labels: ['kind', 'host'],
      read: () => {
        const all = certificatesIn(checkups.checked.hosts ?? []);
        return certificateKinds
          .flatMap((kind) => all.find((one) => one.kind === kind) ?? [])
          .map(({ kind, host, expires }) => ({ labels: { kind, host }, value: Date.parse(expires) / 1_000 }));
      },
    },
    gauge(
      'pgcm_hosts_with_old_code',
      'Number of hosts on which PostgreSQL or another service still runs the code from before an update.',
      () => {
        const [reports, { hosts = [] }] = [coordination?.()?.reports, checkups.checked];
        const old = [
          ...hosts.filter((one) => one.old.length > 0),
          ...(reports ?? []).filter((one) => one.isOldProgram),
        ];
        return reports && new Set(old.map(({ name }) => name)).size;
      },
    ),
    gauge(
      'pgcm_program_mixed',
      "Whether an update has replaced the files of this member's running PostgreSQL, so that functions and replication can fail.",
      () => checkups.checked.report && checkups.checked.report.exposure === 'mixed',
    ),
    gauge(
      'pgcm_sort_order_problems',
      'Number of members that sort text otherwise than the primary, plus the databases whose indexes have another sort order.',
      () => {
        const known = coordination?.();
        const differing = known?.reports.filter(({ sortsOtherwise }) => sortsOtherwise !== undefined);
        return differing && differing.length + (known?.sortOrder?.stale.length ?? 0);
      },
    ),
  ];
}

import { finding, type Finding } from '../../domain/checks/finding.js';

export const MAINTENANCE: Finding = finding(
  'maintenance',
  '',
  'an administrator has stopped all automatic actions',
  'run: pgcm maintenance off',
);

/** The obstacle to report when etcd is unavailable. `silent` lists the URLs of the etcd members that do not answer. */
export function withoutEtcd(silent: readonly string[]): Finding {
  const kind = 'no-quorum';
  return silent.length === 0
    ? finding(
        kind,
        '',
        'etcd did not answer in time, although all its members are running. Perhaps they cannot elect a leader',
        'look for network problems between the etcd hosts, and run there: journalctl --unit pgcm-etcd --unit etcd',
      )
    : finding(
        kind,
        '',
        `etcd has no majority, so the primary cannot be moved or replaced. These members of etcd do not answer: ${silent.toSorted().join(', ')}`,
        'start the hosts of these etcd members. If a host is already up, run this on it: systemctl start pgcm-etcd (if you installed etcd yourself: systemctl start etcd). If the hosts are lost for good, run on a surviving database host: pgcm recover --dry-run',
      );
}

import type { Backup, TimeRange } from '../backup/backup.js';
import { expiryHold, sparedBackup, surplusOf } from '../backup/backup-retention.js';
import type { Coordination } from '../cluster/coordination.js';
import { grant } from './grant.js';
import type { Permit } from './permit.js';

export type ExpiryPermit = Permit<
  'expire',
  {
    readonly surplus: readonly Backup[];
    readonly kept: readonly Backup[];
    /** Whether the WAL from before the first kept backup goes too. */
    readonly includesWal: boolean;
  }
>;

export interface ExpiryEvidence {
  /** With those from before a major upgrade. The oldest comes first. */
  readonly allBackups: readonly Backup[];
  /** Undefined until the whole archive has been read. */
  readonly ranges: readonly TimeRange[] | undefined;
  /** The label of the newest backup in the cluster's own history that can be restored. */
  readonly newest: string | undefined;
  /** The end of the first backup that the cluster has seen in this repository. */
  readonly firstBackupAt?: string | undefined;
}

/** With the retention, the administrator gives up old backups, but only in favour of a usable one. */
export function mayExpire(
  known: Pick<Coordination, 'spec' | 'operations' | 'backups'>,
  { allBackups, ranges, newest, firstBackupAt }: ExpiryEvidence,
): ExpiryPermit | undefined {
  const policy = known.spec?.backup;
  if (policy?.isOn !== true || expiryHold(known) !== undefined) return undefined;
  const usable = allBackups.find(({ label }) => label === newest);
  if (ranges === undefined || usable === undefined) return undefined;
  // A verification does not read every page, and so can pass with a bad one.
  const clean = allBackups.findLast(({ isFull, hasBadPages }) => isFull && hasBadPages !== true);
  const surplus = surplusOf(policy, allBackups, usable.label, clean?.label, sparedBackup(known, allBackups));
  const reason = `--keep-backups is ${policy.keep}, and the archive has the WAL of the backup ${usable.label}`;
  // The WAL before a repository's first backup continues that of the former repository, so it stays as long as that backup.
  const isFirstGone =
    firstBackupAt !== undefined && allBackups.every(({ endedAt }) => endedAt !== firstBackupAt);
  const includesWal = surplus.length > 0 || isFirstGone;
  return grant('expire', 'given-up', reason, {
    surplus,
    kept: allBackups.slice(surplus.length),
    includesWal,
  });
}

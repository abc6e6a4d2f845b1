import type { BackupNews, BackupPolicy } from '../../domain/backup/backup.js';
import {
  dueBackup,
  hasJustFailed,
  isVerifyDue,
  newsOf,
  openRequest,
} from '../../domain/backup/backup-schedule.js';
import type { Coordination } from '../../domain/cluster/coordination.js';

/** The job that runs, or that pgcm is about to begin. */
export function outstandingJob(known: Coordination, now: number): 'backup' | 'verify' | undefined {
  const [policy, news] = [known.spec?.backup, newsOf(known)];
  const runs = (kind: string): boolean => known.reports.some(({ job }) => job?.kind === kind);
  if (policy === undefined) return undefined;
  if (runs('backup') || (policy.isOn && isBackupDue(policy, news, now))) return 'backup';
  const isAsked = openRequest(news, 'verify', news.verified?.last.request) !== undefined;
  return runs('verify') || isAsked || (policy.isOn && isVerifyDue(policy, news, now)) ? 'verify' : undefined;
}

function isBackupDue(policy: BackupPolicy, news: BackupNews, now: number): boolean {
  const { backups = [], served, last } = news.state ?? {};
  if (openRequest(news, 'backup', last?.request) !== undefined) return true;
  return dueBackup(policy, backups, now, served) !== undefined && !hasJustFailed(policy, last, now);
}

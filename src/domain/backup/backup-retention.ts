import { DAY, type Backup, type BackupPolicy } from './backup.js';
import type { Finding } from '../checks/finding.js';
import type { Coordination } from '../cluster/coordination.js';
import { unfinished, mayBeOfKind } from '../operations/operation.js';
import { ofBackups } from '../problems/findings/backups.js';
import type { Milliseconds } from '../time.js';

/** Which backups expire. pgcm decides this itself, because pgBackRest knows nothing of restores, and trusts the clock. */

type Retention = Pick<BackupPolicy, 'keep' | 'every'>;

/** Why nothing may expire now, and how to end that. */
export function expiryHold(known: Pick<Coordination, 'spec' | 'operations'>): Finding | undefined {
  const { restored, upgraded, backup } = known.spec ?? {};
  if (restored !== undefined) return ofBackups('expiry-held-after-restore', []);
  if (unfinished(known.operations).some((one) => mayBeOfKind(one, 'restore') && !one.isDryRun))
    return ofBackups('expiry-held-by-restore', []);
  if (upgraded !== undefined) return ofBackups('expiry-held-by-upgrade', []);
  return backup?.isKeepUnconfirmed ? ofBackups('expiry-held-by-kit', [], { keep: backup.keep }) : undefined;
}

/** The hold that only an administrator can end, if there is one. */
export const lastingHold = ({ spec }: Pick<Coordination, 'spec'>): Finding | undefined =>
  spec && expiryHold({ spec });

/**
 * While verifications fail, the label of the last backup that has passed one. The id of the repository does not count,
 * because a new setup can give the same backups another.
 */
export function sparedBackup(
  known: Pick<Coordination, 'backups'>,
  backups: readonly Backup[],
): string | undefined {
  const { last, lastGood } = known.backups?.verified ?? {};
  return last?.problem ? backups.find(({ label }) => label === lastGood?.label)?.label : undefined;
}

/**
 * The oldest backups, which the retention does not need.
 * @param needed the labels of backups that must stay
 */
export function surplusOf(
  policy: Retention,
  backups: readonly Backup[],
  ...needed: readonly (string | undefined)[]
): readonly Backup[] {
  const fulls = backups.flatMap(({ isFull }, at) => (isFull ? at : []));
  const amount = Number.parseInt(policy.keep, 10);
  const oldest = policy.keep.endsWith('d')
    ? lastOlderThan(amount * DAY, policy, backups)
    : (fulls.at(-amount) ?? 0);
  const limit = backups.findIndex(({ label }, at) => at === oldest || needed.includes(label));
  return backups.slice(0, fulls.findLast((at) => at <= limit) ?? 0);
}

/**
 * The index of the last backup that is `span` older than the newest, or 0. A long pause between two backups looks just
 * like a clock that has jumped. So the last pause does not count, and each earlier one counts as a usual interval.
 */
function lastOlderThan(span: Milliseconds, { every }: Retention, backups: readonly Backup[]): number {
  const usual = Math.max(every, DAY);
  const times = backups.map(({ endedAt }) => Date.parse(endedAt));
  let age = 0;
  let pauses = 0;
  for (let at = times.length - 2; at > 0; at -= 1) {
    const interval = (times[at + 1] ?? 0) - (times[at] ?? 0);
    if (interval <= 1.5 * usual) age += Math.max(0, interval);
    else if ((pauses += 1) > 1) age += usual;
    if (age >= span) return at;
  }
  return 0;
}

/** What the end of a hold would delete, as a sentence for a confirmation. Empty if nothing. */
export function describeSurplus(policy: BackupPolicy, backups: readonly Backup[]): string {
  const { length } = surplusOf(policy, backups);
  if (length === 0 || !policy.isOn) return '';
  return `Old backups then expire, and no time before ${backups[length]?.endedAt ?? ''} can be restored any more. To keep them, first raise the retention: pgcm backup setup --keep-backups DAYS`;
}

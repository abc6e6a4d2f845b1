import { describePolicy, type BackupPolicy, type TimeRange } from '../../domain/backup/backup.js';
import { expiryHold } from '../../domain/backup/backup-retention.js';
import { newsOf } from '../../domain/backup/backup-schedule.js';
import { backupStanding, coverageOf } from '../../domain/backup/backup-standing.js';
import type { Coordination } from '../../domain/cluster/coordination.js';
import { backupState, verifyState } from '../../adapters/etcd/stores/operations/backup-records.js';
import { localTime } from '../../util/text/times.js';
import { roundedSize } from '../../domain/sizes.js';
import { columns } from '../text/format.js';
import { describeFinding } from '../../domain/checks/finding.js';

const time = (iso: string): string => localTime(new Date(iso));

export function listJson(known: Coordination): string {
  const { state, verified } = newsOf(known);
  const hold = JSON.stringify(expiryHold(known)?.text ?? null);
  return `{"state":${state ? backupState.serialise(state) : 'null'},"verified":${verified ? verifyState.serialise(verified) : 'null'},"expiry_hold":${hold}}\n`;
}

export function listText(known: Coordination, policy: BackupPolicy, now: number): string {
  const { state, verified } = newsOf(known);
  const backups = state?.backups ?? [];
  const { problems, notes } = backupStanding(known, now);
  const rows = backups.map(({ label, isFull, endedAt, size, storedSize }) => [
    ...[label, isFull ? 'full' : 'differential', time(endedAt), roundedSize(size), roundedSize(storedSize)],
  ]);
  const good = verified?.lastGood;
  const lines = [
    `Backups: ${describePolicy(policy)}`,
    '',
    ...(backups.length === 0
      ? ['There is no backup yet.']
      : [
          ...columns(['BACKUP', 'TYPE', 'ENDED', 'DATA', 'STORED'], rows),
          '',
          ...rangeLines(coverageOf(state).ranges),
        ]),
    good === undefined
      ? 'No restore has been verified yet.'
      : `The last verified restore was at ${time(good.at)} on ${good.member}. It took ${Math.ceil(good.elapsed / 1_000)} s.`,
    ...(policy.isOn ? notes : []).map((note) => `Note: ${note.text}`),
    ...problems.map((problem) => `Problem: ${describeFinding(problem)}`),
  ];
  return `${lines.join('\n')}\n`;
}

function rangeLines(ranges: readonly TimeRange[]): readonly string[] {
  const spans = ranges.map(({ from, to }) => `from ${time(from)} to ${time(to)}`);
  if (spans.length === 0)
    return ['No time can be restored, because the archive lacks the WAL of these backups.'];
  if (spans.length === 1) return spans.map((span) => `You can restore to any time ${span}.`);
  return [
    'You can restore to the times in these ranges, but not to those between them:',
    ...spans.map((span) => `  ${span}`),
  ];
}

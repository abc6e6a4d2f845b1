import { describeFinding } from '../../checks/findings/finding.js';
import { describePolicy, type BackupPolicy } from '../../domain/backup.js';
import { newsOf } from '../../domain/backup-schedule.js';
import { backupStanding } from '../../domain/backup-standing.js';
import type { Coordination } from '../../domain/coordination.js';
import { backupState, verifyState } from '../../etcd/stores/backup-records.js';
import { localTime } from '../operations/time.js';
import { roundedSize } from '../../util/sizes.js';
import { columns } from '../text/format.js';

const time = (iso: string): string => localTime(new Date(iso));

export function listJson(known: Coordination): string {
  const { state, verified } = newsOf(known);
  return `{"state":${state ? backupState.serialise(state) : 'null'},"verified":${verified ? verifyState.serialise(verified) : 'null'}}\n`;
}

export function listText(known: Coordination, policy: BackupPolicy, now: number): string {
  const { state, verified } = newsOf(known);
  const backups = state?.backups ?? [];
  const [first, last] = [backups[0], backups.at(-1)];
  const rows = backups.map(({ label, isFull, endedAt, size, storedSize }) => [
    ...[label, isFull ? 'full' : 'differential', time(endedAt), roundedSize(size), roundedSize(storedSize)],
  ]);
  const end = [last?.endedAt ?? '', state?.archivedAt ?? ''].sort().at(-1) ?? '';
  const good = verified?.lastGood;
  const lines = [
    `Backups: ${describePolicy(policy)}`,
    '',
    ...(first === undefined
      ? ['There is no backup yet.']
      : [
          ...columns(['BACKUP', 'TYPE', 'ENDED', 'DATA', 'STORED'], rows),
          '',
          `You can restore to any time from ${time(first.endedAt)} to ${time(end)}.`,
        ]),
    good === undefined
      ? 'No restore has been verified yet.'
      : `The last verified restore was at ${time(good.at)} on ${good.member}. It took ${Math.ceil(good.elapsed / 1_000)} s.`,
    ...backupStanding(known, now).problems.map((problem) => `Problem: ${describeFinding(problem)}`),
  ];
  return `${lines.join('\n')}\n`;
}

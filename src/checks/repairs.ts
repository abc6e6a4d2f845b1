import type { Finding } from '../domain/checks/finding.js';
import { isDueToPlannedWork, type HealthVerdict } from '../domain/checks/verdict.js';
import type { MemberReport } from '../domain/cluster/coordination.js';
import { copyProgressOf } from '../domain/cluster/doing.js';

/** Nobody can connect to a PostgreSQL that pgcm has stopped. The advice of these kinds would blame the network. */
const OF_RUNNING_SERVER: readonly string[] = ['clients-shut-out', 'replication-shut-out', 'database-shut'];

/** A standby that replays instead of streaming could do so for ever, so that is no repair. */
export const isUnderRepair = ({ step, state }: MemberReport): boolean =>
  step !== undefined && state !== 'standby' && state !== 'primary';

/** Says of a member that copies, rewinds or replays its data how far it is, instead of what it lacks meanwhile. */
export function duringRepairs(all: readonly Finding[], reports: readonly MemberReport[]): readonly Finding[] {
  // The report of a lost host stays for some seconds.
  const isSilent = (name: string): boolean =>
    all.some((one) => one.kind === 'no-answer' && one.subject === name);
  const repaired = reports.filter((one) => isUnderRepair(one) && !isSilent(one.name));
  return all.flatMap((found) => {
    const step = repaired.find(({ name }) => name === found.subject)?.step;
    if (step === undefined) return found;
    if (OF_RUNNING_SERVER.includes(found.kind)) return [];
    if (found.kind !== 'member-down') return found;
    const wayOut = step.advances
      ? 'wait: this member comes back by itself'
      : 'this step shows no advance. For the reason, run on this member: journalctl --unit pgcm-supervise';
    return { ...found, text: `pgcm is bringing this member back: ${step.text}`, wayOut };
  });
}

/** What a member does, with its progress. */
export function doingText({ doing, activity, progress, step }: MemberReport): string {
  if (step === undefined) return progress === undefined ? doing : `${doing} (${progress})`;
  const isRepeated = copyProgressOf({ activity }) !== undefined || step.text.startsWith(doing);
  return isRepeated ? step.text : `${doing} (${step.text})`;
}

interface Activity extends HealthVerdict {
  readonly doing: readonly { readonly member: string; readonly isRepaired?: boolean | undefined }[];
}

/** The work that explains everything that is amiss, if there is such work. */
export function busyWith({ findings, doing }: Activity): string | undefined {
  const amiss = findings.filter(({ level }) => level !== 'note');
  if (amiss.length === 0 || !amiss.every(isDueToPlannedWork)) return undefined;
  if (findings.some(({ isRunning }) => isRunning === true)) return 'planned work is running';
  const names = doing.flatMap(({ member, isRepaired }) => (isRepaired === true ? member : []));
  return names.length === 0 ? undefined : `pgcm is bringing back ${names.join(' and ')}`;
}

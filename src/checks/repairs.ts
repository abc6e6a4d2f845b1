import type { Finding } from '../domain/checks/finding.js';
import type { MemberReport } from '../domain/cluster/coordination.js';
import { statusFinding } from '../domain/problems/judge/findings.js';

/** Nobody can connect to a PostgreSQL that pgcm has stopped. These kinds would blame the network. */
const OF_RUNNING_SERVER: readonly string[] = ['clients-shut-out', 'replication-shut-out', 'database-shut'];

/** A standby that replays instead of streaming could do so for ever, so that is no repair. */
export const isUnderRepair = ({ step, state }: MemberReport): boolean =>
  step !== undefined && state !== 'standby' && state !== 'primary';

/** Says of a member that copies, rewinds or replays its data how far it is, instead of what it lacks meanwhile. */
export function duringRepairs(
  all: readonly Finding[],
  reports: readonly MemberReport[],
  isPlanned: (found: Finding) => boolean,
): readonly Finding[] {
  const ofKind = (kind: string): readonly Finding[] => all.filter((one) => one.kind === kind);
  // The report of a lost host stays for some seconds.
  const silent = ofKind('no-answer').flatMap(({ hosts }) => hosts);
  const repaired = reports.filter((one) => isUnderRepair(one) && !silent.includes(one.name));
  const stopped = ofKind('member-down').flatMap((one) => (isPlanned(one) ? one.hosts : []));
  return all.flatMap((found) => {
    const [host = '', another] = found.hosts;
    const step = repaired.find(({ name }) => name === host)?.step;
    if (another !== undefined || (step === undefined && !stopped.includes(host))) return found;
    if (OF_RUNNING_SERVER.includes(found.kind) || (found.kind === 'not-known' && stopped.includes(host)))
      return [];
    if (step === undefined || found.kind !== 'member-down') return found;
    return statusFinding('member-being-repaired', host, { step, advances: step.advances });
  });
}

/** What a member does, with its progress. */
export function doingText({ doing, progress, step, state }: MemberReport): string {
  if (step === undefined) return progress === undefined ? doing : `${doing} (${progress})`;
  // While a copy or a rewind advances, `doing` only repeats its step.
  const runsPostgres = ['starting', 'standby', 'primary'].includes(state);
  return step.advances && !runsPostgres ? step.text : `${doing} (${step.text})`;
}

import type { BackupPicture } from '../../domain/backup/backup-standing.js';
import type { Finding } from '../../domain/checks/finding.js';
import type { JournalEntry } from '../../domain/operations/operation.js';
import { goLive, type GoLiveStep } from '../../domain/problems/findings/go-live.js';
import type { Milliseconds } from '../../domain/time.js';
import { valueOf, type Facts } from '../observe.js';

/** An older cluster is live, or its administrator has decided to do without these steps. */
const YOUTH: Milliseconds = 30 * 86_400_000;

/** A longer journal may have lost its first entries, and with them the age of the cluster. */
const MOST_ENTRIES = 150;

/** The steps of the checklist that a young native cluster has not seen yet. Backups that are off have their own note. */
export function goLiveFindings(
  facts: Facts,
  journal: readonly JournalEntry[] | undefined,
  backups: BackupPicture | undefined,
  now: Date,
): readonly Finding[] {
  const { reports = [], notify, isNotifyUndecided } = valueOf(facts.coordination) ?? {};
  const switchovers = valueOf(facts.history)?.reports;
  if (reports.length === 0 || !reports.every(({ obeys }) => obeys === true)) return [];
  if (journal === undefined || switchovers === undefined || journal.length > MOST_ENTRIES) return [];
  const times = [
    valueOf(facts.topology)?.primary.since,
    ...journal.map(({ at }) => at),
    ...switchovers.map(({ startedAt }) => startedAt),
  ];
  if (times.some((time) => now.getTime() - Date.parse(time ?? '') > YOUTH)) return [];
  const isDone: Readonly<Record<GoLiveStep, boolean>> = {
    switchover: switchovers.some(({ outcome }) => outcome === 'done'),
    failover: journal.some(({ kind }) => kind === 'failover'),
    verification: backups === undefined || backups.verifiedAt !== undefined,
    alerts: notify !== undefined || isNotifyUndecided === true,
  };
  const open = (Object.keys(isDone) as GoLiveStep[]).filter((step) => !isDone[step]);
  return open.length === 0 ? [] : [goLive('steps-before-going-live', [], { open })];
}

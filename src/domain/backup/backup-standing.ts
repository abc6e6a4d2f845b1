import { DAY, type BackupNews, type BackupPolicy, type BackupState, type TimeRange } from './backup.js';
import { endOfHold, expiryHold } from './backup-retention.js';
import { isFuture, newsOf } from './backup-schedule.js';
import type { Coordination } from '../cluster/coordination.js';
import { oneLine } from '../one-line.js';
import type { Milliseconds } from '../time.js';
import { formatAge } from '../spans.js';
import { finding, type Finding } from '../checks/finding.js';
import type { Target } from './restore-target.js';

export interface BackupAges {
  readonly backup: Milliseconds | undefined;
  readonly archived: Milliseconds | undefined;
  readonly verified: Milliseconds | undefined;
}

/** The later of this host's time and the primary's, so that a slow clock here hides no age. */
const presentOf = (state: BackupState | undefined, clock: number): number =>
  state?.writtenAt === undefined ? clock : Math.max(clock, Date.parse(state.writtenAt));

/** What can be restored. A primary with an older pgcm looks for no gaps, and leaves these fields as it found them. */
export function coverageOf(state: BackupState | undefined): {
  readonly ranges: readonly TimeRange[];
  readonly gap: string | undefined;
} {
  const { backups = [], archivedAt, writtenAt = '' } = state ?? {};
  const { ranges, gap } = (isFuture(archivedAt, Date.parse(writtenAt)) ? undefined : state) ?? {};
  const to = [backups.at(-1)?.endedAt ?? '', archivedAt ?? ''].sort().at(-1) ?? '';
  return { ranges: ranges ?? backups.slice(0, 1).map(({ endedAt }) => ({ from: endedAt, to })), gap };
}

/** Whether a restore may need WAL that is not archived yet. For a restore point or an LSN, the state does not tell. */
export function lacksWalFor(target: Target, state: BackupState | undefined): boolean {
  if (target.kind !== 'time') return true;
  return !coverageOf(state).ranges.some(({ to }) => Date.parse(to) > target.time.getTime());
}

export function agesOf({ state, verified }: BackupNews, clock: number): BackupAges {
  const now = presentOf(state, clock);
  const age = (time: string | undefined): Milliseconds | undefined =>
    time === undefined ? undefined : Math.max(0, now - Date.parse(time));
  return {
    backup: age(state?.backups.at(-1)?.endedAt),
    archived: age(state?.archivedAt),
    verified: age(verified?.lastGood?.at),
  };
}

export function ago(age: Milliseconds | undefined): string {
  return age === undefined ? 'never' : `${formatAge(age, 'd')} ago`;
}

/** The times are RFC 3339 timestamps. */
export interface BackupPicture {
  readonly location: string;
  readonly count: number;
  readonly restorableFrom: string | undefined;
  readonly ranges: readonly TimeRange[];
  /** The time from which ages count, if the clock of this host is behind the primary's. */
  readonly primaryTime: string | undefined;
  readonly backedUpAt: string | undefined;
  readonly archivedAt: string | undefined;
  readonly verifiedAt: string | undefined;
  /** What the members are doing for the backups right now. */
  readonly jobs: readonly string[];
}

export interface BackupStanding {
  readonly problems: readonly Finding[];
  readonly notes: readonly string[];
  /** Undefined while backups are off. */
  readonly picture: BackupPicture | undefined;
}

/** What `pgcm status` and `pgcm backup list` say about the backups. */
export function backupStanding(
  known: Pick<Coordination, 'spec' | 'backups' | 'reports' | 'operations'>,
  now: number,
): BackupStanding {
  const { spec, reports } = known;
  const kept =
    spec?.restored &&
    `${spec.restored.keeper} keeps the data from before the restore. To delete it, run: pgcm restore --discard`;
  const notes = kept === undefined ? [] : [kept];
  if (spec?.backup?.isOn !== true) {
    const isNative = reports.length > 0 && reports.every(({ obeys }) => obeys);
    const none = isNative ? ['pgcm makes no backups. To begin, see: pgcm backup --help'] : [];
    return { problems: [], notes: [...none, ...notes], picture: undefined };
  }
  const news = newsOf(known);
  const backups = news.state?.backups ?? [];
  const { ranges } = coverageOf(news.state);
  const primaryTime = isFuture(news.state?.writtenAt, now) ? news.state?.writtenAt : undefined;
  const picture = {
    location: spec.backup.location,
    count: backups.length,
    restorableFrom: ranges[0]?.from,
    ranges,
    primaryTime,
    backedUpAt: backups.at(-1)?.endedAt,
    archivedAt: news.state?.archivedAt,
    verifiedAt: news.verified?.lastGood?.at,
    jobs: reports.flatMap(({ name, job }) =>
      job === undefined
        ? []
        : oneLine(
            `${job.kind} on ${name}: ${job.step}${job.detail ? `: ${job.detail}` : `, ${job.percent} %`}`,
          ),
    ),
  };
  const clocks =
    primaryTime &&
    `the clock of this host is behind that of the primary, which shows ${primaryTime}. On both, run: timedatectl`;
  const isBackingUp = reports.some(({ job }) => job?.kind === 'backup');
  const present = presentOf(news.state, now);
  // A primary with an older pgcm leaves this field as it found it.
  const spared =
    known.backups?.verified?.last.problem && news.state?.spared !== undefined
      ? `the backup ${news.state.spared} is the last that has passed a test of a restore. It and all later ones stay until a test passes, so the repository grows`
      : undefined;
  return {
    problems: [
      ...problemsOf(spec.backup, news, present, isBackingUp),
      ...forgottenHold(endOfHold(known), news.state?.heldSince, present),
    ],
    notes: [...notes, ...[expiryHold(known), spared, clocks].filter((note) => note !== undefined)],
    picture,
  };
}

const LONGEST_HOLD: Milliseconds = 7 * DAY;

function forgottenHold(
  command: string | undefined,
  since: string | undefined,
  now: number,
): readonly Finding[] {
  const age = since === undefined ? 0 : now - Date.parse(since);
  if (command === undefined || age < LONGEST_HOLD) return [];
  const text = `old backups were due to expire ${ago(age)}, but pgcm waits for your decision, and the repository grows`;
  return [finding('backup', '', text, `run: ${command}`)];
}

/** A backup takes a while, and may have to make way for an operation. */
const GRACE: Milliseconds = 3_600_000;

function problemsOf(
  policy: BackupPolicy,
  news: BackupNews,
  now: number,
  isBackingUp: boolean,
): BackupStanding['problems'] {
  const { state, verified } = news;
  const { gap } = coverageOf(state);
  const all = [
    [
      state?.problem && `the backup repository has a problem: ${state.problem}`,
      'remove that cause. If backups are to go on, then run: pgcm backup now',
    ],
    [
      gap && `the WAL archive has a gap at ${gap}, so the present data cannot be restored`,
      'wait for the backup that pgcm makes now, and see: pgcm backup list',
    ],
    [state?.last?.problem && `the last backup has failed: ${state.last.problem}`, 'run: pgcm backup now'],
    [overdueBackup(policy, state, now, isBackingUp), 'run: pgcm backup now'],
    [
      verified?.last.problem && `the last test of a restore has failed: ${verified.last.problem}`,
      'run: pgcm backup verify',
    ],
    [overdueVerification(policy, news, now), 'run: pgcm backup verify'],
  ] as const;
  return all.flatMap(([text, wayOut]) => (text ? finding('backup', '', text, wayOut) : []));
}

function overdueBackup(
  { every, onSince, fullAfter }: BackupPolicy,
  state: BackupState | undefined,
  now: number,
  isBackingUp: boolean,
): string {
  const newest = state?.backups.at(-1);
  if (newest !== undefined) return overdue('backup', newest.endedAt, every, now);
  // After a major upgrade, the last good backup is one of the former system.
  const starts = [onSince, fullAfter, state?.last?.problem === '' ? state.last.at : undefined];
  const isEarly = starts.some((start) => isWithin(start, isBackingUp ? 2 * every : 0, now));
  return isEarly ? '' : 'there is no backup yet, and the first one is overdue';
}

function overdueVerification(
  { verifyEvery }: BackupPolicy,
  { state, verified }: BackupNews,
  now: number,
): string {
  if (verifyEvery === 0) return '';
  if (verified?.lastGood !== undefined)
    return overdue('verified restore', verified.lastGood.at, verifyEvery, now);
  const start = state?.firstBackupAt ?? state?.backups[0]?.endedAt;
  return start === undefined || isWithin(start, verifyEvery, now)
    ? ''
    : 'no restore has been verified yet, and the first test is overdue';
}

function overdue(what: string, time: string, every: Milliseconds, now: number): string {
  if (isWithin(time, 2 * every, now)) return '';
  return isFuture(time, now)
    ? `the last ${what} is dated ${time}, in the future. A clock is or was wrong, so its age is unknown`
    : `the last ${what} is from ${ago(now - Date.parse(time))}`;
}

/** An unknown age counts as too high. */
const isWithin = (time: string | undefined, span: Milliseconds, now: number): boolean =>
  time !== undefined && !isFuture(time, now) && now - Date.parse(time) <= span + GRACE;

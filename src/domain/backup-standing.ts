import type { BackupNews, BackupPolicy } from './backup.js';
import { newsOf } from './backup-schedule.js';
import type { Coordination } from './coordination.js';
import { oneLine } from './one-line.js';
import type { Finding } from './switchover.js';
import type { Milliseconds } from './time.js';

export interface BackupAges {
  readonly backup: Milliseconds | undefined;
  readonly archived: Milliseconds | undefined;
  readonly verified: Milliseconds | undefined;
}

export function agesOf({ state, verified }: BackupNews, now: number): BackupAges {
  const age = (time: string | undefined): Milliseconds | undefined =>
    time === undefined ? undefined : Math.max(0, now - Date.parse(time));
  return {
    backup: age(state?.backups.at(-1)?.endedAt),
    archived: age(state?.archivedAt),
    verified: age(verified?.lastGood?.at),
  };
}

export function ago(age: Milliseconds | undefined): string {
  if (age === undefined) return 'never';
  const units = [
    ['d', 86_400_000],
    ['h', 3_600_000],
    ['min', 60_000],
  ] as const;
  const [unit, size] = units.find(([, one]) => age >= 2 * one) ?? ['s', 1_000];
  return `${Math.floor(age / size)} ${unit} ago`;
}

/** The times are RFC 3339 timestamps. */
export interface BackupPicture {
  readonly location: string;
  readonly count: number;
  readonly restorableFrom: string | undefined;
  readonly backedUpAt: string | undefined;
  readonly archivedAt: string | undefined;
  readonly verifiedAt: string | undefined;
  /** What the members are doing for the backups right now. */
  readonly jobs: readonly string[];
}

export interface BackupStanding {
  readonly problems: readonly Omit<Finding, 'weight'>[];
  readonly notes: readonly string[];
  /** Undefined while backups are off. */
  readonly picture: BackupPicture | undefined;
}

/** What `pgcm status` and `pgcm backup list` say about the backups. */
export function backupStanding(
  known: Pick<Coordination, 'spec' | 'backups' | 'reports'>,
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
  const picture = {
    location: spec.backup.location,
    count: backups.length,
    restorableFrom: backups[0]?.endedAt,
    backedUpAt: backups.at(-1)?.endedAt,
    archivedAt: news.state?.archivedAt,
    verifiedAt: news.verified?.lastGood?.at,
    jobs: reports.flatMap(({ name, job }) =>
      job === undefined ? [] : oneLine(`${job.kind} on ${name}: ${job.step}, ${job.percent} %`),
    ),
  };
  return { problems: problemsOf(spec.backup, news, now), notes, picture };
}

/** A backup takes a while, and may have to make way for an operation. */
const GRACE: Milliseconds = 3_600_000;

function problemsOf(
  { every, verifyEvery }: BackupPolicy,
  news: BackupNews,
  now: number,
): BackupStanding['problems'] {
  const { state, verified } = news;
  const ages = agesOf(news, now);
  const isLate = (age: Milliseconds | undefined, span: Milliseconds): boolean =>
    span > 0 && (age ?? 0) > 2 * span + GRACE;
  const all = [
    [
      state?.problem && `the backup repository has a problem: ${state.problem}`,
      'repair it, and then run: pgcm backup now',
    ],
    [state?.last?.problem && `the last backup has failed: ${state.last.problem}`, 'run: pgcm backup now'],
    [isLate(ages.backup, every) && `the last backup is from ${ago(ages.backup)}`, 'run: pgcm backup now'],
    [
      verified?.last.problem && `the last test of a restore has failed: ${verified.last.problem}`,
      'run: pgcm backup verify',
    ],
    [
      isLate(ages.verified, verifyEvery) && `the last verified restore is from ${ago(ages.verified)}`,
      'run: pgcm backup verify',
    ],
  ] as const;
  return all.flatMap(([text, wayOut]) => (text ? { kind: 'backup', subject: '', text, wayOut } : []));
}

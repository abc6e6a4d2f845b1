import type { BackupNews, BackupPolicy } from './backup.js';
import { newsOf } from './backup-schedule.js';
import type { Coordination } from './coordination.js';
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

export interface BackupStanding {
  readonly wrong: readonly string[];
  readonly notes: readonly string[];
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
  const always = kept === undefined ? [] : [kept];
  if (spec?.backup?.isOn !== true) {
    const isNative = reports.length > 0 && reports.every(({ obeys }) => obeys);
    return {
      wrong: [],
      notes: [
        ...(isNative ? ['pgcm makes no backups of this cluster. To begin, see: pgcm backup --help'] : []),
        ...always,
      ],
    };
  }
  const news = newsOf(known);
  const { backup, archived, verified } = agesOf(news, now);
  const jobs = reports.flatMap(({ name, job }) =>
    job === undefined ? [] : `${job.kind} on ${name}: ${job.step}, ${job.percent} %`,
  );
  const summary = `last backup: ${ago(backup)}; last archived WAL: ${ago(archived)}; last verified restore: ${ago(verified)}`;
  return { wrong: problemsOf(spec.backup, news, now), notes: [summary, ...jobs, ...always] };
}

/** A backup takes a while, and may have to make way for an operation. */
const GRACE: Milliseconds = 3_600_000;

function problemsOf({ every, verifyEvery }: BackupPolicy, news: BackupNews, now: number): readonly string[] {
  const { state, verified } = news;
  const ages = agesOf(news, now);
  const isLate = (age: Milliseconds | undefined, span: Milliseconds): boolean =>
    span > 0 && (age ?? 0) > 2 * span + GRACE;
  return [
    state?.problem && `the backup repository has a problem: ${state.problem}`,
    state?.last?.problem &&
      `the last backup has failed: ${state.last.problem}. To try again, run: pgcm backup now`,
    isLate(ages.backup, every) && `the last backup is from ${ago(ages.backup)}. Run: pgcm backup now`,
    verified?.last.problem &&
      `the last test of a restore has failed: ${verified.last.problem}. To try again, run: pgcm backup verify`,
    isLate(ages.verified, verifyEvery) &&
      `the last verified restore is from ${ago(ages.verified)}. Run: pgcm backup verify`,
  ].filter((text) => typeof text === 'string' && text !== '') as readonly string[];
}

import { DAY, type BackupNews, type BackupPolicy, type BackupState, type TimeRange } from './backup.js';
import { expiryHold, lastingHold } from './backup-retention.js';
import { isFuture, newsOf } from './backup-schedule.js';
import type { Coordination } from '../cluster/coordination.js';
import { oneLine } from '../one-line.js';
import type { Milliseconds } from '../time.js';
import { asNotice, type Finding } from '../checks/finding.js';
import { ofBackups } from '../problems/findings/backups.js';
import { unprefixed } from '../problems/findings/phrases.js';
import { foreign } from '../problems/problem.js';
import type { Target } from './restore-target.js';

export interface BackupAges {
  readonly backup: Milliseconds | undefined;
  readonly archived: Milliseconds | undefined;
  readonly verified: Milliseconds | undefined;
}

/** The later of this host's time and the primary's, so that a slow clock here hides no age. */
const presentOf = (state: BackupState | undefined, clock: number): number =>
  state?.writtenAt === undefined ? clock : Math.max(clock, Date.parse(state.writtenAt));

/** What can be restored. A state that an earlier release has stored may lack the ranges, or have outdated ones. */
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
  readonly notes: readonly Finding[];
  /** Undefined while backups are off. */
  readonly picture: BackupPicture | undefined;
}

/** What `pgcm status` and `pgcm backup list` say about the backups. */
export function backupStanding(
  known: Pick<Coordination, 'spec' | 'backups' | 'reports' | 'operations'>,
  now: number,
): BackupStanding {
  const { spec, reports } = known;
  const kept = spec?.restored && unprefixed(ofBackups('data-kept-from-restore', spec.restored.keeper));
  const kit = spec?.backup?.isKitUnconfirmed === true ? ofBackups('kit-not-stored', []) : undefined;
  if (spec?.backup?.isOn !== true) {
    const isNative = reports.length > 0 && reports.every(({ obeys }) => obeys);
    const notes = notesOf(isNative ? ofBackups('backups-are-off', []) : undefined, kept, kit);
    return { problems: [], notes, picture: undefined };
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
    primaryTime === undefined ? undefined : ofBackups('clock-behind-primary', [], { time: primaryTime });
  const isBackingUp = reports.some(({ job }) => job?.kind === 'backup');
  const present = presentOf(news.state, now);
  const label = known.backups?.verified?.last.problem ? news.state?.spared : undefined;
  const spared = label === undefined ? undefined : ofBackups('verified-backup-spared', [], { label });
  return {
    problems: [
      ...problemsOf(spec.backup, news, present, isBackingUp),
      ...forgottenHold(lastingHold(known), spec.backup, present - Date.parse(news.state?.heldSince ?? '')),
    ],
    notes: notesOf(kept, expiryHold(known), spared, clocks, kit),
    picture,
  };
}

const notesOf = (...all: readonly (Finding | undefined)[]): readonly Finding[] =>
  all.flatMap((one) => (one === undefined ? [] : asNotice(one)));

const LONGEST_HOLD: Milliseconds = 7 * DAY;

/** @param age NaN if no backup is due to expire */
const forgottenHold = (hold: Finding | undefined, { keep }: BackupPolicy, age: Milliseconds): Finding[] =>
  hold && age >= LONGEST_HOLD ? [ofBackups('expiry-hold-forgotten', [], { age, hold: hold.code, keep })] : [];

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
  return [
    state?.problem && ofBackups('backup-repository-fails', [], { error: foreign(state.problem) }),
    gap && ofBackups('archive-has-gap', [], { gap }),
    state?.last?.problem && ofBackups('last-backup-failed', [], { error: foreign(state.last.problem) }),
    overdueBackup(policy, state, now, isBackingUp),
    verified?.last.problem &&
      ofBackups('last-verification-failed', [], { error: foreign(verified.last.problem) }),
    overdueVerification(policy, news, now),
  ].flatMap((one) => one || []);
}

function overdueBackup(
  { every, onSince, fullAfter }: BackupPolicy,
  state: BackupState | undefined,
  now: number,
  isBackingUp: boolean,
): Finding | undefined {
  const newest = state?.backups.at(-1);
  if (newest !== undefined) return overdue('backup', newest.endedAt, every, now);
  // After a major upgrade, the last good backup is one of the former system.
  const starts = [onSince, fullAfter, state?.last?.problem === '' ? state.last.at : undefined];
  const isEarly = starts.some((start) => isWithin(start, isBackingUp ? 2 * every : 0, now));
  return isEarly ? undefined : ofBackups('first-backup-overdue', []);
}

function overdueVerification(
  { verifyEvery }: BackupPolicy,
  { state, verified }: BackupNews,
  now: number,
): Finding | undefined {
  if (verifyEvery === 0) return undefined;
  if (verified?.lastGood !== undefined)
    return overdue('verification', verified.lastGood.at, verifyEvery, now);
  const start = state?.firstBackupAt ?? state?.backups[0]?.endedAt;
  return start === undefined || isWithin(start, verifyEvery, now)
    ? undefined
    : ofBackups('first-verification-overdue', []);
}

type Periodic = 'backup' | 'verification';

function overdue(what: Periodic, time: string, every: Milliseconds, now: number): Finding | undefined {
  if (isWithin(time, 2 * every, now)) return undefined;
  const age = now - Date.parse(time);
  return ofBackups(`${what}-overdue`, [], { time, age, isFuture: isFuture(time, now) });
}

/** An unknown age counts as too high. */
const isWithin = (time: string | undefined, span: Milliseconds, now: number): boolean =>
  time !== undefined && !isFuture(time, now) && now - Date.parse(time) <= span + GRACE;

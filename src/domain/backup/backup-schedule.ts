import type {
  Attempt,
  Backup,
  BackupNews,
  BackupPolicy,
  BackupRequest,
  BackupState,
  Served,
  VerifyState,
} from './backup.js';
import type { Coordination, MemberReport } from '../cluster/coordination.js';
import type { Entitlement } from '../replication/entitlement.js';
import { memberIn } from '../operations/spec.js';
import type { Milliseconds } from '../time.js';
import { jobInWay, jobsIn } from '../operations/jobs.js';

/**
 * When backups and verifications are due. The answers follow from what the repository has. So a new primary repeats a
 * backup that a failover has interrupted, and does not repeat a complete one.
 */

/** The wait after a failure, unless the schedule is tighter. */
const RETRY_AFTER: Milliseconds = 10 * 60_000;

/** The clocks of two hosts may differ by this much without being wrong. */
const CLOCK_TOLERANCE: Milliseconds = 60_000;

/** Such a time comes from a wrong clock, or is read by one. It says nothing about an age. */
export const isFuture = (time: string | undefined, now: number): boolean =>
  time !== undefined && Date.parse(time) > now + CLOCK_TOLERANCE;

/** The news about the repository that the spec names. */
export function newsOf({ spec, backups }: Pick<Coordination, 'spec' | 'backups'>): BackupNews {
  const isCurrent = (one: BackupState | VerifyState | undefined): boolean =>
    one !== undefined && one.repository === spec?.backup?.repository;
  const { state, verified, requests = [] } = backups ?? {};
  return {
    requests,
    state: isCurrent(state) ? state : undefined,
    verified: isCurrent(verified) ? verified : undefined,
  };
}

/** The last verification that has passed. One from before a new setup counts if its backup is still there. */
export function lastPassed(known: Pick<Coordination, 'spec' | 'backups'>): Attempt | undefined {
  const { state, verified } = known.backups ?? {};
  const labels = [state?.spared, ...(state?.backups ?? []).map(({ label }) => label)];
  return (labels.includes(verified?.lastGood?.label) ? verified : newsOf(known).verified)?.lastGood;
}

export function openRequest(
  { requests }: BackupNews,
  kind: BackupRequest['kind'],
  answered: string | undefined,
): BackupRequest | undefined {
  return requests.find((one) => one.kind === kind && one.id !== answered);
}

/** The last time at which a backup was due. */
export const lastSlot = ({ every, offset }: BackupPolicy, now: number): number =>
  Math.floor((now - offset) / every) * every + offset;

export const servedBy = ({ fullAfter, onSince }: BackupPolicy): Served => ({ fullAfter, onSince });

export function dueBackup(
  policy: BackupPolicy,
  backups: readonly Backup[],
  now: number,
  served?: Served,
): 'full' | 'differential' | undefined {
  // pgBackRest rounds its times down to seconds.
  const began = (backup: Backup | undefined): number =>
    backup && !isFuture(backup.endedAt, now) ? Date.parse(backup.startedAt) + 999 : -Infinity;
  const isOpen = (demand: keyof Served, begin: number): boolean => {
    const time = policy[demand];
    return time !== undefined && (served === undefined ? begin < Date.parse(time) : served[demand] !== time);
  };
  const [full, last] = [began(backups.findLast(({ isFull }) => isFull)), began(backups.at(-1))];
  if (full === -Infinity || isOpen('fullAfter', full)) return 'full';
  const slot = lastSlot(policy, now);
  if (last >= slot) return isOpen('onSince', last) ? 'differential' : undefined;
  return slot - full >= policy.fullEvery - policy.every ? 'full' : 'differential';
}

/**
 * The backup with which a failed verification is repeated. The one that pgcm makes for a gap would pass, and so end the
 * alarm before anybody has seen that WAL gets lost.
 */
export function backupToRepeat({
  state,
  verified,
}: Pick<BackupNews, 'state' | 'verified'>): Backup | undefined {
  return verified?.last.problem ? state?.backups.find(({ label }) => label === state.regular) : undefined;
}

export function isVerifyDue(
  { verifyEvery }: BackupPolicy,
  { state, verified }: BackupNews,
  now: number,
): boolean {
  if (verifyEvery === 0 || (state?.backups.length ?? 0) === 0) return false;
  if (verified === undefined || isFuture(verified.last.at, now)) return true;
  // A restore is heavy, so a failed one waits for the next backup, which may be better.
  const since = Date.parse(verified.last.at);
  const { label, endedAt = '' } = backupToRepeat({ state, verified }) ?? state?.backups.at(-1) ?? {};
  const hasNewer = verified.tried === undefined ? Date.parse(endedAt) > since : verified.tried !== label;
  return now - since >= verifyEvery || (verified.last.problem !== '' && hasNewer);
}

export function hasJustFailed({ every }: BackupPolicy, last: Attempt | undefined, now: number): boolean {
  if (last === undefined || last.problem === '' || isFuture(last.at, now)) return false;
  return now - Date.parse(last.at) < Math.min(RETRY_AFTER, every);
}

/**
 * A standby if there is one, so that the primary has no extra load, and preferably one for which no commit waits. A
 * verification that runs stays where it is, because a move would discard its work.
 */
export function verifier(
  { reports, spec }: Pick<Coordination, 'reports' | 'spec'>,
  record: Pick<Entitlement, 'primary' | 'entitled'> | undefined,
): string {
  const standbys = reports.filter(
    ({ name, state }) => state === 'standby' && !memberIn(spec, name).maintenance,
  );
  const lastOf = (some: readonly MemberReport[]): string | undefined =>
    some
      .map(({ name }) => name)
      .sort()
      .at(-1);
  // Among different builds, 0.6.0 takes the last name. With another rule, each could leave the work to the other.
  const agree = new Set(standbys.map(({ build }) => build)).size === 1;
  return (
    lastOf(standbys.filter(({ job }) => job?.kind === 'verify')) ??
    lastOf(standbys.filter(({ name, streams }) => agree && streams && !record?.entitled.has(name))) ??
    lastOf(standbys) ??
    record?.primary ??
    ''
  );
}

/** Whether backups and verifications must make way. */
export function mustYield(known: Coordination): boolean {
  return (
    known.maintenance || jobInWay({ kind: 'backup' }, jobsIn(known)) !== undefined || known.moves.length > 0
  );
}

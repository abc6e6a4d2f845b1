import type { Coordination } from '../cluster/coordination.js';
import { PgcmError } from '../errors.js';
import { isUnderWay, type MoveIn } from '../move/move-in.js';
import { describeImport, type ImportState } from './import.js';
import { attemptOf, idInAttempt, isDryRun, running, titleOf, type Operation } from './operation.js';
import { holdsClients } from './upgrade.js';
import type { Turn } from './upkeep.js';

/** Which job waits for which. A failover and a recovery are no jobs: they never ask, so they never wait. */

/**
 * What an operation does to the cluster at the moment.
 * - `settings`: it stops nothing.
 * - `chore`: it stops no PostgreSQL. For each restart of other services, a host takes a turn.
 * - `restart`: it stops members, or moves the primary.
 * - `rebuild`: a standby is away for long.
 */
const OPERATIONS = ['settings', 'chore', 'restart', 'rebuild', 'restore', 'upgrade'] as const;

/** These have a record in etcd while they run. In a `turn`, one host reboots, or restarts its services. */
export const jobKinds = [...OPERATIONS, 'switchover', 'turn', 'replace-ca', 'move', 'import'] as const;

type Recorded = (typeof jobKinds)[number];

/** Nothing waits for these. An `overdue-turn` is a reboot that cannot wait much longer, and then runs as a `turn`. */
type OnlyAsking = 'backup' | 'join' | 'app-join' | 'overdue-turn';

const WAITS_FOR: Readonly<Record<Recorded | OnlyAsking, readonly Recorded[]>> = {
  settings: OPERATIONS,
  chore: OPERATIONS,
  restart: [...OPERATIONS, 'switchover', 'turn', 'move'],
  rebuild: [...OPERATIONS, 'turn', 'move'],
  restore: [...OPERATIONS, 'switchover', 'turn', 'move', 'import'],
  upgrade: [...OPERATIONS, 'switchover', 'turn', 'move', 'replace-ca', 'import'],
  switchover: ['restart', 'restore', 'upgrade', 'switchover', 'turn', 'move'],
  turn: ['restart', 'rebuild', 'restore', 'upgrade', 'switchover', 'turn'],
  // It can wait days for a host, so it must not keep out a repair. Its restarts take turns.
  'replace-ca': ['upgrade', 'move', 'import'],
  move: ['restart', 'rebuild', 'restore', 'upgrade', 'switchover', 'replace-ca', 'import'],
  // It lasts from the copy to its end. Each of its commands is an operation.
  import: ['restore', 'upgrade', 'replace-ca', 'move'],
  backup: ['chore', 'restart', 'rebuild', 'restore', 'upgrade'],
  join: ['restore', 'upgrade', 'replace-ca'],
  'app-join': ['replace-ca'],
  'overdue-turn': ['switchover', 'turn'],
};

export interface WantedJob {
  readonly kind: Recorded | OnlyAsking;
  readonly id?: string;
  /** The id of the job that runs this one. */
  readonly partOf?: string | undefined;
}

export interface ClusterJob extends WantedJob {
  readonly kind: Recorded;
  /** What `pgcm cancel` takes. */
  readonly id: string;
  /** Such as `pg01 reboots`. */
  readonly text: string;
  readonly advice: string;
}

/** The running job that `wanted` must wait for, if there is one. */
export function jobInWay(wanted: WantedJob, jobs: readonly ClusterJob[]): ClusterJob | undefined {
  // A job that has its place goes on, even if --force or an earlier release has put another one beside it.
  if (jobs.some(({ id, kind }) => id === wanted.id && kind === wanted.kind)) return undefined;
  return jobs.find(
    ({ id, kind }) => id !== wanted.id && id !== wanted.partOf && WAITS_FOR[wanted.kind].includes(kind),
  );
}

/** Whether the job usually ends within minutes. An operation waits for such a job, and is refused for any other. */
export const isBrief = ({ kind }: ClusterJob): boolean => kind === 'turn' || kind === 'switchover';

export const describeJob = ({ text, advice }: ClusterJob): string => `${text}. ${advice}`;

export class BusyError extends PgcmError {
  readonly job: ClusterJob;

  constructor(job: ClusterJob) {
    super('refused', `another job must end first: ${describeJob(job)}`);
    this.job = job;
  }
}

type JobRecords = Pick<Coordination, 'operations' | 'turn' | 'caChange' | 'moveIn' | 'imported'>;

/** @param lock the failover lock, if somebody holds it */
export function jobsIn(
  known: JobRecords,
  lock?: { readonly holder: { readonly id: string } | undefined },
): readonly ClusterJob[] {
  const { operations, turn, caChange, moveIn, imported } = known;
  const operation = running(operations);
  return [
    operation && operationJob(operation),
    moveIn && isUnderWay(moveIn) ? moveJob(moveIn.direction) : undefined,
    caChange && caChange.phase !== 'done' ? CA_JOB : undefined,
    imported && imported.stage !== 'ended' ? importJob(imported) : undefined,
    turn && turnJob(turn),
    lock && switchoverJob(lock.holder?.id ?? 'switchover', known, holdsClients(operation)),
  ].filter((job) => job !== undefined);
}

export function operationJob(operation: Operation): ClusterJob {
  const { id, by } = operation;
  return {
    kind: isDryRun(operation) ? 'settings' : jobKindOf(operation),
    id,
    text: `"${titleOf(operation)}" is running, for ${by}`,
    advice: `To watch it, run: pgcm operations ${id}. To end it, run: pgcm cancel ${id}`,
  };
}

/** For a dry run, this is the kind of the real operation. */
export function jobKindOf({ kind, phase, flags }: Operation): Recorded {
  switch (kind) {
    case 'configure':
    case 'reload':
      return 'settings';
    case 'backup-setup':
      return 'chore';
    case 'restart':
      return phase === 'hosts' ? 'chore' : 'restart';
    case 'maintain':
      return flags.includes('off') ? 'chore' : 'restart';
    case 'switchover':
      return 'restart';
    case 'import':
      // A switchover would discard a copy, and would take the route that an import writes for its own.
      return flags[0] === 'check' ? 'settings' : 'restart';
    case 'rebuild':
      return 'rebuild';
    case 'restore':
      return flags.includes('discard') ? 'chore' : 'restore';
    case 'upgrade':
      if (flags.includes('finish')) return 'rebuild';
      if (flags.includes('back')) return 'restore';
      // ANALYZE can take hours, and the new version has no backup yet.
      return phase === 'analyse' ? 'settings' : 'upgrade';
    default:
      // The operation of a newer release may do anything.
      return 'upgrade';
  }
}

/** @param isForUpgrade whether it only holds the pause of an upgrade */
export function switchoverJob(id: string, { operations }: JobRecords, isForUpgrade: boolean): ClusterJob {
  const operation = running(operations);
  const isPart = operation && (isForUpgrade || id.startsWith(idInAttempt(attemptOf(operation), '')));
  return {
    kind: 'switchover',
    id,
    partOf: isPart ? operation.id : undefined,
    text: 'a switchover is running',
    advice: 'See: pgcm status',
  };
}

export const turnJob = ({ host, what }: Turn): ClusterJob => ({
  kind: 'turn',
  id: `turn-${host}`,
  text: `${host} ${what}`,
  advice: `That ends when the host works again, or after 10 minutes without progress. To stop waiting for it, run: pgcm cancel turn-${host} --force`,
});

export const CA_JOB: ClusterJob = {
  kind: 'replace-ca',
  id: 'replace-ca',
  text: 'the CA is being replaced',
  advice:
    'To watch it, run on a database host: pgcm certificates replace-ca. To end it, run: pgcm cancel replace-ca',
};

const importJob = (state: ImportState): ClusterJob => ({
  kind: 'import',
  id: 'import',
  ...describeImport(state),
});

export const moveJob = (direction: MoveIn['direction']): ClusterJob => ({
  kind: 'move',
  id: 'move',
  text: `pgcm move-${direction} has not finished`,
  advice: 'To see where it must run next, run: pgcm status',
});

import { stepNames, type FaultCase, type FaultSignal, type StepName, type Victim } from './cases.js';

/**
 * The allowed exit statuses of `pgcm failover` when a process dies or freezes during a step of the switchover. The
 * statuses are derived from the design, not from test runs. If the table allows several statuses (`0|4`), the result
 * depends on timing: whether a killed daemon is back before it is needed, or how long etcd needs to elect a leader.
 * `holdPointOf` in cases.ts defines at which moment of a step the signal is sent. The tests also verify that the exit
 * status matches the real state of the cluster.
 *
 * The entries in the table mean:
 *
 *   0       done
 *   3       refused by the checks, nothing has changed
 *   4       rolled back: the primary was not moved, no client saw an error
 *   5       failed after the primary had started to move
 *   6       done, but a clean-up is still needed
 *   killed  no exit status and no report
 *
 * Each test kills (SIGKILL) or freezes (SIGSTOP) one of the processes below. The test wakes a frozen process up again
 * after 12 s.
 *
 *   command          This is `pgcm failover`. If killed, it reports nothing. If frozen, it cannot renew the failover
 *                    lock, so the lock expires. What it does after waking up depends on the step in which it froze:
 *                    - `check`: it had no lock to lose yet, so it completes the switchover.
 *                    - `lock` to `catch-up`: it rolls back.
 *                    - `pause`: it rolls back, but without the lock it may be unable to finish the clean-up.
 *                    - `migrate` to `protect`: it must not exit with status 0.
 *                    - `verify` and `unlock`: the switchover is already complete, so status 0 is allowed.
 *   supervise-*      This is `pgcm supervise` on the old primary, on the target, or on the third node.
 *                    If killed, it is back after 2 s. If frozen, it is restarted by its watchdog after 10 s. Several
 *                    steps need an answer from this daemon:
 *                    - `check` asks every node, and refuses the switchover if one does not answer.
 *                    - `checkpoint`, `catch-up` and `rejoin` send their requests to the old primary.
 *                    - `migrate` asks the target whether its PostgreSQL accepts writes.
 *   proxy-app        This is `pgcm proxy` on the application host. If killed, it is back after 2 s and handles the
 *                    pause request. If frozen, it cannot confirm a pause or a resume until its watchdog restarts it.
 *                    By then, pause-timeout or resume-timeout has expired. Only the rehearsal waits that long.
 *   bouncer-app      This is PgBouncer on the application host. If killed, it comes back unpaused, and `pgcm proxy`
 *                    pauses it again. If frozen, it answers neither PAUSE nor RESUME.
 *   etcd-*           This is the etcd leader, or the etcd member that `pgcm failover` uses. Electing a new leader takes
 *                    up to 4 s, longer than etcd-timeout (3 s). During an election, reads and writes may fail, and
 *                    `pgcm failover` cannot verify that it still has the lock. The lock survives the election, because
 *                    its lease lasts 10 s.
 */
export type ExpectedStatus = number | 'killed';

// One column per step, in the order of `stepNames`. Pacemaker skips `catch-up` and `protect`.
const table: Readonly<Record<Victim, Readonly<Record<FaultSignal, string>>>> = {
  command: {
    SIGKILL: '  killed killed killed killed killed killed killed killed killed killed killed killed',
    SIGSTOP: '  0      4      4      4      4|6    5|6    5|6    6      6      6      0|6    0|6',
  },
  'supervise-old': {
    SIGKILL: '  0|3    0|4    0|4    0|4    0      0      0      0      0|6    0|6    0      0',
    SIGSTOP: '  3      0|4    0|4    0|4    0|4|5  0|6    0|6    0|6    0|6    0|6    0      0',
  },
  'supervise-target': {
    SIGKILL: '  0|3    0|4    0|4    0|4    0      0      0      0      0      0      0      0',
    SIGSTOP: '  3      0|4    0|4    0|4    0|4|5  0      0      0      0      0      0      0',
  },
  'supervise-third': {
    SIGKILL: '  0|3    0      0      0      0      0      0      0      0      0      0      0',
    SIGSTOP: '  3      0|4    0|4    0|4    0|4|5  0      0      0      0      0      0      0',
  },
  'proxy-app': {
    SIGKILL: '  0|3|4  0|4    0|4    0|4    0      0      0|6    0      0      0      0      0',
    SIGSTOP: '  0|3|4  4      4      4      0|6    0|6    6      0      0      0      0      0',
  },
  'bouncer-app': {
    SIGKILL: '  0|3|4  0|4    0|4    0|4    0      0      0|6    0      0      0      0      0',
    SIGSTOP: '  0|3|4  4      4      4      0|6    0|6    6      0      0      0      0      0',
  },
  'etcd-leader': {
    SIGKILL: '  0|3|4  0|4    0|4    0|4    0|4|5  0|5|6  0|6    0|6    0|6    0|6    0|6    0|6',
    SIGSTOP: '  0|3|4  0|4    0|4    0|4    0|4|5  0|5|6  0|6    0|6    0|6    0|6    0|6    0|6',
  },
  'etcd-member': {
    SIGKILL: '  0|3|4  0|4    0|4    0|4    0|4|5  0|5|6  0|6    0|6    0|6    0|6    0|6    0|6',
    SIGSTOP: '  0|3|4  0|4    0|4    0|4    0|4|5  0|5|6  0|6    0|6    0|6    0|6    0|6    0|6',
  },
};

export interface Expectation {
  readonly statuses: readonly ExpectedStatus[];
  /** The host whose PgBouncer was killed or frozen, if any. The clients of that PgBouncer are allowed to see errors. */
  readonly errorsAt: string | undefined;
}

/**
 * The further statuses that a native cluster allows:
 * - The clients may already have resumed when the step `release` begins, so a daemon that freezes then does no harm.
 * - The target's daemon promotes PostgreSQL. If it is not back within seconds, the old primary takes over again.
 */
function alsoIfNative(victim: Victim, step: StepName): readonly ExpectedStatus[] {
  if (step === 'release' && victim !== 'command') return [0];
  return (step === 'pause' || step === 'migrate') && victim === 'supervise-target' ? [5] : [];
}

/** @param pgcmRunsPostgres true for a native cluster */
export function expectationOf({ victim, signal, step }: FaultCase, pgcmRunsPostgres = false): Expectation {
  const words = table[victim][signal].trim().split(/\s+/);
  const word = words[stepNames.indexOf(step)] ?? '';
  const statuses = word.split('|').map((text) => (text === 'killed' ? text : Number(text)));
  return {
    statuses: pgcmRunsPostgres ? [...alsoIfNative(victim, step), ...statuses] : statuses,
    errorsAt: victim === 'bouncer-app' ? 'app01' : undefined,
  };
}

/**
 * Returns which node must be the primary after `pgcm failover` has exited with this status. After status 5 or 6, the
 * primary can be either the old primary or the target.
 */
export function primaryAfter(status: ExpectedStatus, step: StepName): 'old' | 'target' | 'either' {
  if (status === 0) return 'target';
  if (status === 3 || status === 4) return 'old';
  if (status !== 'killed') return 'either';
  const moved = stepNames.indexOf(step) >= stepNames.indexOf('migrate');
  // In the step `migrate`, the cluster manager accepts the request to move the primary. From then on, the primary
  // moves even if `pgcm failover` is killed.
  return moved ? 'target' : 'old';
}

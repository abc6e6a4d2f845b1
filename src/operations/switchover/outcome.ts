import { describeError, hasCode } from '../../domain/errors.js';
import { isRefusedLoss } from '../../domain/checks/losses.js';
import type { SwitchoverContext } from './context.js';
import type { PipelineResult } from './pipeline.js';

/** The exit statuses of `pgcm failover`. See `pgcm failover --help` for their meanings. */
export const exitStatus = {
  done: 0,
  unexpected: 1,
  refused: 3,
  'rolled-back': 4,
  'failed-after-move': 5,
  'cleanup-left': 6,
} as const;

export interface SwitchoverOutcome {
  readonly name: keyof typeof exitStatus | 'interrupted';
  readonly status: number;
  /** Tells the user how the switchover ended, and what state the cluster is in now. */
  readonly message: string;
}

/** The Unix signal that interrupted the switchover, and the exit status that shells expect after this signal. */
export interface Interrupt {
  readonly name: string;
  readonly status: number;
}

type State = Pick<SwitchoverContext, 'move' | 'plan' | 'pausing' | 'writable'> &
  Partial<Pick<SwitchoverContext, 'findings' | 'unusable'>>;

export function outcomeOf(
  { failure, cleanupFailures }: PipelineResult,
  context: State,
  interrupt: Interrupt | undefined,
): SwitchoverOutcome {
  const { move, plan, writable } = context;
  const left = cleanupFailures.map(({ name, error }) => `${name}: ${describeError(error)}`).join('; ');
  const target =
    'target' in move ? `${move.target.name} (${move.target.address})` : (plan?.target ?? 'the target');
  if (failure === undefined) {
    if (left === '') return outcome('done', `the primary is ${target}`);
    if (context.unusable !== undefined)
      return outcome(
        'failed-after-move',
        `the primary was moved to ${target}, but clients cannot use it: ${left}`,
      );
    return outcome('cleanup-left', `the primary is ${target}, but a step after the move failed: ${left}`);
  }
  const why = `${failure.step}: ${describeError(failure.error)}`;
  if (move.kind !== 'not-begun') {
    const also = left === '' ? '' : `; the clean-up also failed: ${left}`;
    const now =
      writable === undefined
        ? 'pgcm does not know which node to send clients to'
        : `${writable} accepts writes now`;
    return outcome(
      'failed-after-move',
      `the move of the primary to ${target} was requested, but pgcm did not see the move finish: ${why}; ${now}${also}; to see the state of the cluster, run: pgcm status`,
    );
  }
  if (left !== '') {
    return outcome('cleanup-left', `${why}; the primary was not moved, but the clean-up failed: ${left}`);
  }
  if (interrupt !== undefined) {
    return {
      name: 'interrupted',
      status: interrupt.status,
      message: `${interrupt.name}: ${undone(context)}, and the primary was not moved (${why})`,
    };
  }
  // The step `pause` waits for a transaction that the check has found, and looks for losses again. Both can refuse.
  const refusesLate =
    context.pausing === undefined &&
    failure.step === 'pause' &&
    context.findings?.some((one) => one.kind === 'blocker' || isRefusedLoss(one)) === true;
  if ((failure.refuses || refusesLate) && hasCode(failure.error, 'refused', 'lock-held'))
    return outcome('refused', why);
  return outcome('rolled-back', `${why}; ${undone(context)}, and the primary was not moved`);
}

function undone({ pausing }: State): string {
  return pausing === undefined ? 'no client was paused' : 'the failover was rolled back';
}

function outcome(name: keyof typeof exitStatus, message: string): SwitchoverOutcome {
  return { name, status: exitStatus[name], message };
}

import { describeError, hasCode, PgcmError } from '../../domain/errors.js';
import { isRefusedLoss } from '../../domain/checks/losses.js';
import type { SwitchoverContext } from './context.js';
import type { PipelineResult } from './pipeline.js';
import { describeFinding, type Finding } from '../../domain/checks/finding.js';
import { foreign, type Problem } from '../../domain/problems/problem.js';
import { switchoverResult } from '../../domain/problems/switchover/results.js';

/** The exit statuses of `pgcm failover`. See `pgcm failover --help` for their meanings. */
export const exitStatus = {
  done: 0,
  unexpected: 1,
  refused: 3,
  'rolled-back': 4,
  'failed-after-move': 5,
  'cleanup-left': 6,
} as const;

/** The error of a step whose findings block the switchover. */
export class Refusal extends PgcmError {
  readonly findings: readonly Finding[];

  constructor(findings: readonly Finding[]) {
    const hint = findings.every(({ weight }) => weight === 'overridable')
      ? '; to continue anyway, use --force'
      : '';
    super('refused', `${findings.map(describeFinding).join('; ')}${hint}`);
    this.findings = findings;
  }
}

export interface SwitchoverOutcome {
  readonly name: keyof typeof exitStatus | 'interrupted';
  readonly status: number;
  readonly code: string;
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
  const left = cleanupFailures.map(({ name, error }) => ({
    step: name,
    error: foreign(describeError(error)),
  }));
  const { name: target, address } =
    'target' in move ? move.target : { name: plan?.target, address: undefined };
  if (failure === undefined) {
    const end = { target, address, left };
    if (left.length === 0) return outcome('done', switchoverResult('switchover-done', [], end));
    return context.unusable === undefined
      ? outcome('cleanup-left', switchoverResult('switchover-done-unclean', [], end))
      : outcome('failed-after-move', switchoverResult('switchover-target-unusable', [], end));
  }
  const hasPaused = context.pausing !== undefined;
  const end = { step: failure.step, error: foreign(describeError(failure.error)), left, hasPaused };
  if (move.kind !== 'not-begun')
    return outcome(
      'failed-after-move',
      switchoverResult('switchover-in-doubt', [], { ...end, target, address, writable }),
    );
  if (left.length > 0) return outcome('cleanup-left', switchoverResult('switchover-undone-unclean', [], end));
  if (interrupt !== undefined) {
    const { code, text } = switchoverResult('switchover-interrupted', [], { ...end, signal: interrupt.name });
    return { name: 'interrupted', status: interrupt.status, code, message: text };
  }
  // The step `pause` waits for a transaction that the check has found, and looks for losses again. Both can refuse.
  const refusesLate =
    !hasPaused &&
    failure.step === 'pause' &&
    context.findings?.some((one) => one.kind === 'blocker' || isRefusedLoss(one)) === true;
  if ((failure.refuses || refusesLate) && hasCode(failure.error, 'refused', 'lock-held'))
    return outcome('refused', switchoverResult('switchover-refused', [], end));
  return outcome('rolled-back', switchoverResult('switchover-undone', [], end));
}

function outcome(name: keyof typeof exitStatus, { code, text }: Problem): SwitchoverOutcome {
  return { name, status: exitStatus[name], code, message: text };
}

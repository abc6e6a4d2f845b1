import { describeFinding, isLoss, type Finding } from '../domain/checks/finding.js';
import type { Milliseconds } from '../domain/time.js';
import {
  end,
  step,
  streams,
  successors,
  wait,
  waitAtMost,
  type Next,
  type World,
  type WorldOf,
  type MovingOperation,
  type SwitchoverRun,
} from './planning.js';
import { endingOf, MOVED_BACK } from '../domain/operations/progress.js';
import type { SwitchoverResult } from '../domain/operations/operation.js';

/** The parts that several operations have in common. Each returns undefined when its work is done. */

/** How long another standby may take to become synchronous. */
const SYNC_LIMIT: Milliseconds = 30_000;

/** Waits until commits no longer depend on the spared standby, unless no other one can replace it. */
export function untilSpared(world: WorldOf<'maintain' | 'rebuild' | 'restart'>): Next | undefined {
  const { operation, entitled, waited } = world;
  const { spared } = operation;
  const canBeReplaced = successors(world, spared).some((name) => !entitled.includes(name));
  if (!entitled.includes(spared) || !canBeReplaced || waited >= SYNC_LIMIT) return undefined;
  return wait(`another standby is synchronous instead of ${spared}`);
}

/**
 * Moves the primary away from `operation.from`. A failover serves as well. Stops if the switchover fails, also after
 * the move.
 * @param wanted the new primary, or '' for any
 */
export function untilMoved(world: World<MovingOperation>, wanted = ''): Next | undefined {
  const { operation, primary, entitled } = world;
  const { phase, from, failure } = operation;
  if (primary !== from) {
    // The planner that began the switchover may have died, or lost its lease.
    if (operation.to !== '' && failure === '') return { kind: 'switchover', operation, hasMoved: true };
    return stopIfFailedAfterMove(world);
  }
  if (failure !== '') return afterFailure(world);
  const to = wanted || successors(world).find((name) => entitled.includes(name));
  if (to === undefined) return waitAtMost(world, SYNC_LIMIT, 'a standby may be promoted', world.members);
  // The target is stored first. So if two members both run this switchover, the second finds nothing to do.
  if (to === operation.to) return { kind: 'switchover', operation, hasMoved: false };
  return step(world, phase, `moving the primary from ${from} to ${to}. ${SWITCHOVER_EFFECT}`, {
    to,
    ending: undefined,
  });
}

/** The operation after a run of `pgcm failover`. */
export function withResult(run: SwitchoverRun, result: SwitchoverResult): MovingOperation {
  const { ending, failure, losses, findings = [] } = result;
  const { kind, steps, isDryRun } = run.operation;
  // That finding advises the very restart that is running.
  const told = [
    ...steps,
    ...notesOf(findings.filter((one) => kind !== 'restart' || one.kind !== 'pending-restart')),
  ];
  switch (run.kind) {
    case 'switchover': {
      // A refusal is its own message, and may be repeated.
      const isRefused = ending === 'refused';
      return {
        ...run.operation,
        ending,
        losses,
        failure: failure || MOVED_BACK,
        steps: isRefused ? steps : told,
      };
    }
    case 'trial': {
      const isPlan = isDryRun && failure === '' && losses === undefined;
      return { ...run.operation, failure, losses, isTried: true, steps: isPlan ? told : steps };
    }
    case 'rehearsal':
      return { ...run.operation, failure, rehearsed: run.of };
  }
}

/** The record of an operation has a size limit. */
const MOST_NOTES = 20;

/** One line for each finding of a switchover, the losses first. */
function notesOf(findings: readonly Finding[]): readonly string[] {
  const lines = [...findings.filter(isLoss), ...findings.filter((one) => !isLoss(one))].map(
    (one) => `Note: ${describeFinding(one)}`,
  );
  const rest = lines.length - MOST_NOTES;
  return rest <= 0
    ? lines
    : [...lines.slice(0, MOST_NOTES), `Note: the switchover has ${rest} more findings`];
}

function stopIfFailedAfterMove({ operation, primary }: World<MovingOperation>): Next | undefined {
  const { failure, summary } = operation;
  if (endingOf(operation) !== 'failed-after-move') return undefined;
  return end('stopped', `${primary} is the primary now, but ${failure}. "${summary}" has gone no further`);
}

/** The text for the step after `untilMoved`. It is empty unless something else has moved the primary. */
export function moveNote({ operation, primary }: World<MovingOperation>): string {
  const { failure } = operation;
  return failure === '' || endingOf(operation) === 'done'
    ? ''
    : `${primary} has become the primary, but not by a complete switchover: ${failure}`;
}

/**
 * Refuses an operation whose switchover would be refused. A restart can do without a move, so `operation.losses` are
 * left to its planner.
 * @param except the members whose problems the operation may cure before its switchover. '' is the whole cluster.
 */
export function untilTried(world: World<MovingOperation>, except: readonly string[]): Next | undefined {
  if (!world.operation.isTried) return { kind: 'trial', operation: world.operation, except };
  const { kind, failure, losses } = world.operation;
  if (failure === '') {
    if (losses === undefined || kind === 'restart') return undefined;
    return end('refused', `the primary could not be moved: ${losses.map(describeFinding).join('; ')}`);
  }
  const advice = 'To accept such a problem, move the primary yourself: pgcm failover --force';
  return end('refused', `the primary could not be moved: ${failure}. ${advice}`);
}

/** A member whose pgcm has just died, or the switchover of an earlier planner, can be in the way for this long. */
const REFUSAL_PAUSE: Milliseconds = 10_000;
const MAX_REFUSALS = 3;
const REFUSED = 'the switchover was refused, and pgcm tries again';

/** Only a switchover that has not got as far as pausing clients is repeated. */
function afterFailure(world: World<MovingOperation>): Next {
  const { operation, waited } = world;
  const { phase, from, failure, losses, refusals = 0 } = operation;
  if (losses !== undefined) return end('refused', `the primary is still ${from}: ${failure}`);
  if (endingOf(operation) !== 'refused' || refusals + 1 >= MAX_REFUSALS) {
    // The --force of an operation never overrides the checks of its switchover.
    const why = failure.replace(/use --force$/, 'run: pgcm failover --force');
    return end('stopped', `the primary is still ${from}: ${why}`);
  }
  if (waited < REFUSAL_PAUSE) return wait('pgcm can try the switchover again');
  return step(world, phase, `${REFUSED}: ${failure}`, {
    failure: '',
    ending: undefined,
    refusals: refusals + 1,
  });
}

export const SWITCHOVER_EFFECT =
  'Pooled clients wait for a moment, and clients of the session endpoint must reconnect once';

/** What it means for clients if this standby stops. */
export function stopEffect(world: World, member: string): string {
  if (successors(world, member).length > 0)
    return 'Its readers leave first, and other clients notice nothing';
  const commits = world.isStrict
    ? 'Commits wait until it is back, because sync-mode is strict and no other standby can confirm them'
    : 'Until it is back, commits are only on the primary, and no failover is possible';
  const hasOther = world.members.some((name) => name !== member && streams(world, name));
  return hasOther
    ? commits
    : `${commits}. Read-only clients get errors, unless they may fall back to the primary`;
}

/** Refuses to take the last standby away for long if commits would wait, unless the command has --force. */
export function refuseLastStandby(world: World, member: string): Next | undefined {
  const blocks = world.isStrict && world.entitled.includes(member) && successors(world, member).length === 0;
  if (!blocks || world.operation.isForced) return undefined;
  const advice = 'Add a standby, or run `pgcm config set sync-mode=async` first, or accept this with --force';
  return end('refused', `all commits would wait for ${member}, because sync-mode is strict. ${advice}`);
}

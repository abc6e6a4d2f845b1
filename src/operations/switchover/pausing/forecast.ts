import { TEST_FLUSHES, type PreparationTask } from '../../../domain/cluster/preparation.js';
import { hasCode } from '../../../domain/errors.js';
import { events } from '../../../domain/events.js';
import type { Milliseconds } from '../../../domain/time.js';
import { monotonic } from '../../../util/time/clock.js';
import { handsOver, planOf, type SwitchoverContext } from '../context.js';
import { requireNone } from '../examine.js';
import { apiOf, mandateOf } from '../nodes.js';
import { expectedMove } from './pace.js';
import { describeWeighed, type Finding } from '../../../domain/checks/finding.js';
import { spanOf } from '../../../util/time/limits.js';
import { stepFinding } from '../../../domain/problems/switchover/steps.js';

/** If a disk flush takes at most this long, all default limits suffice. */
const QUICK: Milliseconds = 10;

const MEASURE_LIMIT: Milliseconds = 20_000;

/** The times that members publish are too coarse and too old for a promise to clients, so this measures afresh. */
export async function measureFlushes(context: SwitchoverContext, signal: AbortSignal): Promise<void> {
  if (!handsOver(context) || context.pace.slowest !== '') return;
  const { primary, target, withoutLogin } = planOf(context);
  if (withoutLogin === true) return;
  const [old, next] = await Promise.all([
    flushOn(context, primary, signal),
    flushOn(context, target, signal),
  ]);
  context.pace = { ...context.pace, flush: Math.max(old, next), slowest: next > old ? target : primary };
}

async function flushOn(
  context: SwitchoverContext,
  member: string,
  signal: AbortSignal,
): Promise<Milliseconds> {
  const time = async (task: PreparationTask): Promise<Milliseconds> => {
    const began = monotonic();
    try {
      await apiOf(context, member).prepareMove?.(
        { task, cached: [] },
        mandateOf(context),
        MEASURE_LIMIT,
        signal,
      );
    } catch (error) {
      if (signal.aborted || hasCode(error, 'lock-lost')) throw error;
      // For example, etcd elects a leader.
      if (monotonic() - began < 0.9 * MEASURE_LIMIT) return 0;
    }
    return (monotonic() - began) / TEST_FLUSHES;
  };
  const first = await time('flush');
  if (first < QUICK) return 0;
  // Neither one spike nor the way to the member may count. Without a list, `load-cache` does nothing.
  const best = Math.min(first, await time('flush'));
  return Math.max(0, Math.round(best - (await time('load-cache'))));
}

/** @throws PgcmError `refused` if the move would outlast the pause */
export function requireMoveFits(context: SwitchoverContext): void {
  const { pauseExpiry, promoteTimeout, isOutage } = context.options;
  const [option, limit] =
    pauseExpiry !== 'never' && pauseExpiry <= spanOf(promoteTimeout)
      ? ['pause-expiry', pauseExpiry]
      : ['promote-timeout', spanOf(promoteTimeout)];
  const expected = expectedMove(context);
  // An upgrade has a forecast of its own.
  if (isOutage === true || expected <= limit) return;
  const { flush, slowest, checkpoint } = context.pace;
  const values = { seconds: Math.ceil(expected / 1_000), option, limit };
  refuseUnlessForced(
    context,
    checkpoint > expected / 2
      ? stepFinding('checkpoint-outlasts-pause', planOf(context).primary, { ...values, took: checkpoint })
      : stepFinding('flushes-outlast-pause', slowest, { ...values, took: flush }),
  );
}

export function refuseUnlessForced(context: SwitchoverContext, finding: Finding): void {
  const { kind, weight } = finding;
  context.findings = [...context.findings.filter((one) => one.kind !== kind), finding];
  if (!context.options.force) requireNone([finding]);
  context.log.warn(events.checkFinding, { kind, weight }, describeWeighed(finding, true));
}

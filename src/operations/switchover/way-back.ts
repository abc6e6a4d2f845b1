import { randomUUID } from 'node:crypto';
import type { SwitchoverReport } from '../../domain/cluster/switchover.js';
import { newContext, type SwitchoverContext } from './context.js';
import type { SwitchoverStep } from './pipeline.js';
import { runSwitchover, type Interruption } from './switchover.js';

/**
 * Runs a switchover. If clients cannot use the new primary, but could use the old one, a second switchover moves the
 * primary back. With --force, the administrator wants the move in any case.
 * @returns the report of the first switchover, with the result of the second in its message
 */
export async function switchOverOrBack(
  context: SwitchoverContext,
  interruption: Interruption,
  steps: readonly SwitchoverStep<SwitchoverContext>[],
): Promise<SwitchoverReport> {
  const report = await runSwitchover(context, interruption, steps);
  const { unusable, options, holder, plan } = context;
  if (unusable === undefined || plan === undefined) return report;
  const withEnd = (end: string): SwitchoverReport => ({ ...report, message: `${report.message}; ${end}` });
  if (!unusable.isOldBetter) return withEnd(`${plan.primary} has the same problem now, so the primary stays`);
  if (options.force || interruption.signal.aborted)
    return withEnd(`to move it back, run: pgcm failover --force --to ${plan.primary}`);
  // Proxies that hold their clients would refuse a switchover without --force. No check that protects commits yields to it.
  const back = newContext(
    context,
    { ...options, to: plan.primary, force: true },
    { ...holder, id: randomUUID(), since: new Date().toISOString() },
  );
  const { status, message } = await runSwitchover(back, interruption, steps);
  return withEnd(
    status === 0
      ? `pgcm has moved the primary back to ${plan.primary}`
      : `pgcm then tried to move the primary back to ${plan.primary}: ${message}`,
  );
}

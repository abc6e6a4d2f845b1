import { randomUUID } from 'node:crypto';
import type { SwitchoverReport } from '../../domain/cluster/switchover.js';
import { spanOf } from '../../util/time/limits.js';
import { hasAskedForMove } from './attempt-of-operation.js';
import { lossEntry } from './loss-entry.js';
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
    { ...options, to: plan.primary, force: true, acceptsLoss: true },
    { ...holder, id: randomUUID(), since: new Date().toISOString() },
  );
  const second = await runSwitchover(back, interruption, steps);
  const { status, message } = second;
  const moved = `pgcm has moved the primary back to ${plan.primary}`;
  const loss = hasAskedForMove(second) ? lossEntry(moved, second.findings) : undefined;
  // The report of the second switchover has the same findings.
  if (loss !== undefined)
    await context.journal?.add(loss, AbortSignal.timeout(spanOf(options.etcdTimeout))).catch(() => undefined);
  return withEnd(
    status === 0
      ? (loss?.text ?? moved)
      : `pgcm then tried to move the primary back to ${plan.primary}: ${message}`,
  );
}

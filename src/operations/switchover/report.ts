import type { SwitchoverReport } from '../../domain/cluster/switchover.js';
import type { Milliseconds } from '../../domain/time.js';
import { formatDuration } from '../../domain/spans.js';
import { addressOf } from '../../checks/observe.js';
import type { SwitchoverContext } from './context.js';
import type { SwitchoverOutcome } from './outcome.js';
import { Refusal, type PipelineResult } from './pipeline.js';
import { describeWeighed } from '../../domain/checks/finding.js';

export function reportOf(
  context: SwitchoverContext,
  { steps, failure }: Pick<PipelineResult, 'steps' | 'failure'>,
  { name: outcome, ...end }: SwitchoverOutcome,
  elapsed: Milliseconds,
  longestWait: Milliseconds | undefined,
): SwitchoverReport {
  const { holder, findings, pausing, options } = context;
  const refusals = failure?.error instanceof Refusal ? failure.error.findings : [];
  const refusedBy = findings.flatMap((one, index) => (refusals.includes(one) ? index : []));
  return {
    id: holder.id,
    host: holder.host,
    pid: holder.pid,
    ...(holder.by !== undefined && { by: holder.by }),
    startedAt: holder.since,
    elapsed,
    outcome,
    ...end,
    from: fromOf(context),
    to: toOf(context),
    steps,
    findings,
    ...(refusedBy.length > 0 && { refusedBy }),
    forced: options.force,
    pause: pausing?.until === undefined ? 0 : Math.round(pausing.until - pausing.since),
    ...(pausing !== undefined && pausing.earlier.length > 0 ? { earlierPauses: pausing.earlier } : {}),
    longestWait,
  };
}

function fromOf({ plan, facts, pausing }: SwitchoverContext): SwitchoverReport['from'] {
  if (plan === undefined || facts === undefined) return undefined;
  const address = pausing?.from.address ?? addressOf(facts, plan.primary) ?? '';
  return { name: plan.primary, address };
}

function toOf({ plan, move }: SwitchoverContext): SwitchoverReport['to'] {
  if ('target' in move) return move.target;
  return plan === undefined ? undefined : { name: plan.target, address: plan.targetAddress ?? '' };
}

/** How long clients were paused, and how long they waited. */
export function describePause(
  { pause, earlierPauses = [], longestWait: wait }: SwitchoverReport,
  format: (span: Milliseconds) => string,
): string {
  if (pause === 0) return 'no clients were paused';
  const lengths = [...earlierPauses, pause].map((length) => format(length));
  const times = lengths.length > 1 ? ` ${lengths.length} times,` : '';
  const paused = `clients were paused${times} for ${lengths.join(', then ')}`;
  if (wait === undefined) return paused;
  return wait === 0
    ? `${paused}, but none of them had to wait`
    : `${paused}, and the longest wait was ${format(wait)}`;
}

/** The text output of `pgcm failover`. */
export function describeReport(report: SwitchoverReport): string {
  const { outcome, status, message, from, to, steps, findings, forced, pause } = report;
  const reasons = findings.filter((_, index) => report.refusedBy?.includes(index));
  // All findings are listed further down. Only the message says why a clean-up has failed.
  const reason = reasons.length > 0 && outcome !== 'cleanup-left' ? 'see the reasons below' : message;
  const lines = [`${outcome} (exit status ${status}): ${reason}`];
  if (from !== undefined && to !== undefined) lines.push(`  from ${from.name} to ${to.name}`);
  if (pause > 0) lines.push(`  ${describePause(report, (ms) => formatDuration(Math.round(ms)))}`);
  const width = Math.max(0, ...steps.map(({ name }) => name.length));
  for (const { name, ms, error } of steps) {
    const trouble = error === '' ? '' : '  failed';
    lines.push(`  ${name.padEnd(width)}  ${`${Math.round(ms)} ms`.padStart(9)}${trouble}`);
  }
  lines.push(...findings.map((finding) => `  ${describeWeighed(finding, forced)}`));
  if (reasons.length > 0 && reasons.every(({ weight }) => weight === 'overridable')) {
    lines.push('To move the primary anyway, use --force.');
  }
  return `${lines.join('\n')}\n`;
}

import type { SwitchoverPlan } from '../../domain/cluster/switchover.js';
import { expectedPause } from '../../checks/findings/etcd.js';
import { isAboutMember, rehearsalFindings } from '../../checks/findings/rehearsal.js';
import { ask, valueOf } from '../../checks/observe.js';
import { QUICK_REHEARSAL } from '../../domain/checks/rehearsal.js';
import { formatDuration } from '../../domain/spans.js';
import type { SwitchoverContext } from './context.js';
import { examine, observeCluster } from './examine.js';
import { exitStatus } from './outcome.js';
import type { SwitchoverStep } from './pipeline.js';
import { describeWeighed } from '../../domain/checks/finding.js';

/** Runs the checks for a switchover, and describes the steps that it would take. Changes nothing. */
export async function dryRun(
  context: SwitchoverContext,
  steps: readonly SwitchoverStep<SwitchoverContext>[],
  signal: AbortSignal,
): Promise<SwitchoverPlan> {
  const refusals = await examine(context, signal, 0);
  const { plan, facts, findings } = context;
  const reports = (facts && valueOf(facts.history))?.reports ?? [];
  return {
    status: refusals.length === 0 ? exitStatus.done : exitStatus.refused,
    from: plan?.primary,
    to: plan?.target,
    steps: refusals.length > 0 ? [] : steps.map(({ name, describe }) => ({ name, text: describe(context) })),
    refusals,
    findings: findings.filter((finding) => !refusals.includes(finding)),
    expected: expectedPause(reports),
  };
}

/**
 * Whether the rehearsal finds nothing against this member. Only it tries all its databases, which spares the primary.
 * If not, it takes a whole dry run to tell whether the primary has the same fault.
 */
export async function passesRehearsal(
  context: SwitchoverContext,
  member: string,
  signal: AbortSignal,
): Promise<boolean> {
  const { coordination, options } = context;
  const known = await ask(
    coordination && ((on) => coordination.read(on)),
    'etcd',
    options.etcdTimeout,
    signal,
  );
  const thorough = valueOf(known)?.members.find(({ name }) => name === member)?.api;
  if (!context.apis.some(({ endpoint }) => endpoint === thorough)) return false;
  const facts = await observeCluster(context, { rehearsalAge: QUICK_REHEARSAL, thorough }, signal);
  return !rehearsalFindings(facts, member).some((one) => isAboutMember(one, member));
}

/** The text output of --dry-run. */
export function describeDryRun({ from, to, steps, findings, refusals, expected }: SwitchoverPlan): string {
  const lines: string[] = [];
  if (refusals.length > 0) lines.push('A failover would be refused:');
  else lines.push(`A failover would move the primary from ${from ?? '?'} to ${to ?? '?'}:`);
  steps.forEach(({ name, text }, index) => lines.push(`  ${index + 1}. ${name}: ${text}`));
  for (const finding of refusals) lines.push(`  ${describeWeighed(finding, false)}`);
  if (findings.length > 0) lines.push('Other findings:');
  // These findings are not serious enough to block the failover, or --force has overridden them.
  for (const finding of findings) lines.push(`  ${describeWeighed(finding, true)}`);
  const span = (ms: number): string => formatDuration(Math.round(ms));
  lines.push(
    expected === undefined
      ? 'pgcm does not know yet how long clients would wait.'
      : `Clients would wait about ${span(expected.median)} (the median of the last ${expected.count} switchovers; the longest wait was ${span(expected.longest)}).`,
  );
  return `${lines.join('\n')}\n`;
}

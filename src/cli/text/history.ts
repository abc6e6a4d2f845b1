import type { JournalEntry } from '../../domain/operations/operation.js';
import type { HistoryListing } from '../../domain/stores.js';
import type { SwitchoverReport } from '../../domain/cluster/switchover.js';
import { describePause } from '../../operations/switchover/report.js';
import { plain } from './format.js';
import { formatSpan } from '../../domain/spans.js';
import type { Finding } from '../../domain/checks/finding.js';

/** The text output of `pgcm history`, newest first. */
export function historyText(
  { reports, problems }: HistoryListing,
  entries: readonly JournalEntry[] = [],
): string {
  if (reports.length + problems.length + entries.length === 0) return 'There are no reports of failovers.\n';
  const unreadable = problems.map((problem) => [`pgcm could not read this report: ${problem}`]);
  // The reports keep their order, which does not depend on clocks. Each entry goes before the first older report.
  const placeOf = ({ at }: JournalEntry): number =>
    reports.findIndex((one) => Date.parse(one.startedAt) < Date.parse(at));
  const before = (place: number): readonly (readonly string[])[] =>
    entries.filter((one) => placeOf(one) === place).map(entryLines);
  return [
    ...reports.flatMap((report, i) => [...before(i), reportLines(report)]),
    ...before(-1),
    ...unreadable,
  ]
    .map((lines) => `${lines.map(plain).join('\n')}\n`)
    .join('\n');
}

function entryLines({ at, kind, by, text, elapsed, outcome }: JournalEntry): readonly string[] {
  const details = [
    ...(elapsed === undefined ? [] : [`took ${formatSpan(elapsed)}`]),
    ...(by === '' ? [] : [`asked for by ${by}`]),
  ];
  return [
    outcome === undefined ? `${at}  ${kind}` : `${at}  ${text}: ${outcome.result}`,
    `  ${outcome?.message ?? text}`,
    ...(details.length === 0 ? [] : [`  ${details.join('; ')}`]),
  ];
}

function reportLines(report: SwitchoverReport): readonly string[] {
  const { from, to, steps, by } = report;
  const move = `${from?.name ?? 'not known'} -> ${to?.name ?? 'not known'}`;
  return [
    `${report.startedAt}  ${report.outcome} (exit status ${report.status})  ${move}`,
    `  ${report.message}`,
    `  took ${formatSpan(report.elapsed)}; ${describePause(report, formatSpan)}${by ? `; asked for by ${by}` : ''}`,
    ...(steps.length === 0
      ? []
      : [`  ${steps.map(({ name, ms }) => `${name} ${formatSpan(ms)}`).join(', ')}`]),
    ...steps.filter(({ error }) => error !== '').map(({ name, error }) => `  failed: ${name}: ${error}`),
    ...report.findings.map((finding) => findingLine(finding, report.forced)),
    `  switchover ${report.id}, on ${report.host}, pid ${report.pid}`,
  ];
}

function findingLine({ weight, kind, subject, text, wayOut }: Finding, forced: boolean): string {
  const about = subject === '' ? '' : ` ${subject}`;
  const word = forced && weight === 'overridable' ? 'overridden by --force' : weight;
  return `  ${word} (${kind}):${about} ${text}${wayOut === '' ? '' : `: ${wayOut}`}`;
}

import type { ClusterStatus } from '../../checks/status.js';
import { titleOf, unfinished, type JournalEntry, type Operation } from '../../domain/operations/operation.js';
import type { SwitchoverReport } from '../../domain/cluster/switchover.js';
import { counted } from '../format.js';
import type { OperationView, Some, PageView } from '../view.js';
import { eventsView } from './events.js';
import type { Live } from './live.js';
import { membersView } from './members.js';
import { proxiesView } from './proxies.js';
import { busyWith } from '../../checks/repairs.js';

/** The result of one round of checks. */
export interface CheckedStatus {
  readonly status: ClusterStatus;
  readonly reports: readonly SwitchoverReport[];
  readonly entries: readonly JournalEntry[];
}

const MOST_FINDINGS = 30;
const MOST_OPERATIONS = 10;
const MOST_STEPS = 20;

export function composeView(
  { status, reports, entries }: CheckedStatus,
  live: Live,
  rest: Pick<PageView, 'host' | 'now' | 'checkAge' | 'waits' | 'switchover'>,
): PageView {
  const some = (all: readonly string[]): Some<string> => ({
    items: all.slice(0, MOST_FINDINGS),
    total: all.length,
  });
  const since = status.route?.since;
  // Without etcd, the page would not learn that a switchover or an operation has ended.
  const hasEtcd = status.lock !== undefined;
  const parts = {
    ...rest,
    switchover: !hasEtcd && rest.switchover?.level === 'busy' ? undefined : rest.switchover,
    primarySince: since === undefined ? undefined : Date.parse(since),
    members: membersView(status, live),
    knowsEntitled: status.entitled !== undefined,
    proxies: proxiesView(status, live),
    operations: unfinished(hasEtcd ? live.coordination?.operations : [])
      .slice(0, MOST_OPERATIONS)
      .map(operationView),
    backups: status.backups,
    findings: { wrong: some(status.wrong), unknown: some(status.unknown), notes: some(status.notes) },
    findingKinds: [...new Set(status.findings.map(({ kind }) => kind))],
    events: eventsView(reports, entries),
  };
  return { ...parts, verdict: verdictOf(parts, status) };
}

function operationView(operation: Operation): OperationView {
  const { id, by, phase, at, requestedAt, steps, waitsFor } = operation;
  const dueAt = phase === '' ? Date.parse(at ?? requestedAt) : undefined;
  return { id, summary: titleOf(operation), by, dueAt, steps: steps.slice(-MOST_STEPS), waitsFor };
}

function verdictOf(view: Omit<PageView, 'verdict'>, status: ClusterStatus): PageView['verdict'] {
  const { proxies, switchover, members, findings, operations } = view;
  const problem = (text: string): PageView['verdict'] => ({ level: 'problem', text });
  if (status.lock === undefined) return problem('This host cannot read from etcd');
  const { errors = 0, held = 0, failing = 0 } = proxies?.counts ?? {};
  if (errors > 0) return problem('Clients get errors: they find no primary');
  if (switchover?.level === 'busy') return { level: 'busy', text: 'A switchover is running' };
  const running = operations.find(({ dueAt }) => dueAt === undefined);
  const work = failing > 0 ? undefined : busyWith(status);
  if (work !== undefined)
    return { level: 'busy', text: running === undefined ? work : `Running: ${running.summary}` };
  if (held > 0) return problem('Clients wait for a primary');
  const isKnown = members.some(({ role }) => role !== 'unknown');
  if (isKnown && !members.some(({ role }) => role === 'primary')) {
    // Only its pgcm may be silent, while PostgreSQL works.
    const silent = status.members.find(({ role, timeline }) => role === 'primary' && timeline === undefined);
    return problem(
      silent === undefined ? 'There is no primary' : `No primary is seen: ${silent.name} does not answer`,
    );
  }
  if (findings.wrong.total > 0) return problem(counted(findings.wrong.total, 'problem'));
  if (failing > 0) return problem(counted(failing, 'problem'));
  if (findings.unknown.total > 0) return { level: 'unknown', text: 'Not everything could be checked' };
  if (running !== undefined) return { level: 'busy', text: `Running: ${running.summary}` };
  return { level: 'well', text: 'All is well' };
}

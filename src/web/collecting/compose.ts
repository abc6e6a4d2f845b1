import type { ClusterStatus } from '../../checks/status.js';
import { titleOf, unfinished, type JournalEntry, type Operation } from '../../domain/operations/operation.js';
import type { SwitchoverReport } from '../../domain/cluster/switchover.js';
import { describeAlike } from '../../domain/checks/causes.js';
import { labelledAnswers, type VerdictCause } from '../../domain/checks/verdict.js';
import type { CauseView, OperationView, Some, PageView } from '../view.js';
import { eventsView } from './events.js';
import type { Live } from './live.js';
import { membersView } from './members.js';
import { proxiesView } from './proxies.js';

/** The result of one round of checks. */
export interface CheckedStatus {
  readonly status: ClusterStatus;
  readonly reports: readonly SwitchoverReport[];
  readonly entries: readonly JournalEntry[];
}

const MOST_CAUSES = 30;
const MOST_CONSEQUENCES = 10;
const MOST_OPERATIONS = 10;
const MOST_STEPS = 20;

export function composeView(
  { status, reports, entries }: CheckedStatus,
  live: Live,
  rest: Pick<PageView, 'host' | 'now' | 'checkAge' | 'waits' | 'switchover'>,
): PageView {
  const { verdict } = status;
  // The headline says enough about a check that is outdated.
  const causes = verdict.causes.filter(({ first }) => first.code !== 'check-outdated');
  const since = status.route?.since;
  // Without etcd, the page would not learn that a switchover or an operation has ended.
  const hasEtcd = status.lock !== undefined;
  return {
    ...rest,
    verdict: { level: verdict.level, text: verdict.headline.text },
    answers: labelledAnswers(verdict).map(([label, { level, text }]) => ({ label, level, text })),
    switchover: !hasEtcd && rest.switchover?.level === 'busy' ? undefined : rest.switchover,
    primarySince: since === undefined ? undefined : Date.parse(since),
    members: membersView(status, live),
    knowsEntitled: status.entitled !== undefined,
    proxies: proxiesView(status, live),
    operations: unfinished(hasEtcd ? live.coordination?.operations : [])
      .slice(0, MOST_OPERATIONS)
      .map(operationView),
    backups: status.backups,
    causes: causesView(causes.filter(({ standing }) => standing !== 'note')),
    notes: causesView(causes.filter(({ standing }) => standing === 'note')),
    events: eventsView(reports, entries),
  };
}

function operationView(operation: Operation): OperationView {
  const { id, by, phase, at, requestedAt, steps, waitsFor } = operation;
  const dueAt = phase === '' ? Date.parse(at ?? requestedAt) : undefined;
  return { id, summary: titleOf(operation), by, dueAt, steps: steps.slice(-MOST_STEPS), waitsFor };
}

function causesView(causes: readonly VerdictCause[]): Some<CauseView> {
  const items = causes.slice(0, MOST_CAUSES).map((cause) => ({
    level: cause.standing === 'note' ? undefined : cause.standing,
    kind: cause.first.kind,
    text: describeAlike(cause),
    wayOut: cause.first.wayOut,
    consequences: cause.consequences.slice(0, MOST_CONSEQUENCES).map(describeAlike),
  }));
  return { items, total: causes.length };
}

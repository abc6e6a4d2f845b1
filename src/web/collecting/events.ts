import { LOSS_ENTRY } from '../../domain/checks/losses.js';
import type { JournalEntry } from '../../domain/operations/operation.js';
import type { SwitchoverReport } from '../../domain/cluster/switchover.js';
import { formatElapsed } from '../format.js';
import type { EventView } from '../view.js';
import { levelOfOutcome, pauseText } from './switchover-track.js';

export const MOST_EVENTS = 30;

export function eventsView(
  reports: readonly SwitchoverReport[],
  entries: readonly JournalEntry[],
): readonly EventView[] {
  return [...reports.map(ofReport), ...entries.slice(0, MOST_EVENTS).map(ofEntry)]
    .sort((a, b) => b.at - a.at)
    .slice(0, MOST_EVENTS);
}

function ofReport(report: SwitchoverReport): EventView {
  const { startedAt, outcome, from, to, message } = report;
  const move = from === undefined || to === undefined ? '' : ` from ${from.name} to ${to.name}`;
  return {
    at: Date.parse(startedAt),
    level: levelOfOutcome(outcome),
    title: `switchover${move}: ${outcome}`,
    text: outcome === 'done' ? pauseText(report) : message,
  };
}

function ofEntry({ at, kind, by, text, elapsed, outcome }: JournalEntry): EventView {
  const details = [
    outcome?.message ?? text,
    ...(elapsed === undefined ? [] : [`took ${formatElapsed(elapsed)}`]),
    ...(by === '' ? [] : [`asked for by ${by}`]),
  ];
  return {
    at: Date.parse(at),
    level: outcome
      ? levelOfOutcome(outcome.result)
      : kind.endsWith('failover') || kind === LOSS_ENTRY
        ? 'problem'
        : 'well',
    title: outcome ? `${text}: ${outcome.result}` : kind,
    text: details.join('; '),
  };
}

import type { ClusterStatus } from '../../checks/status.js';
import { paragraphs, type Line } from '../terminal/lines.js';
import { LONGEST_ENTRY, plainUpTo } from '../text/format.js';
import { eventLines, type ClusterEvent } from './events.js';
import { lastEventFact, mainFacts, noteFacts, verboseFacts } from './facts.js';
import { problemLines } from './problems.js';
import { memberTable, proxyTable } from './tables.js';
import { verdict } from './verdict.js';
import type { Finding } from '../../domain/checks/finding.js';
import { isWell } from '../../domain/checks/verdict.js';

export interface Layout {
  readonly verbose: boolean;
  /** The newest first. Leave them out to show them elsewhere. */
  readonly events?: readonly ClusterEvent[] | undefined;
}

const VERBOSE_EVENTS = 10;

/** The text of `pgcm status`. What matters most comes first. */
export function statusLines(status: ClusterStatus, { verbose, events }: Layout): readonly Line[] {
  const facts = [
    ...mainFacts(status),
    ...(verbose ? verboseFacts(status) : lastEventFact(events, status.takenAt)),
  ];
  const notes = noteFacts(status);
  const of = (level: string): readonly Finding[] => status.findings.filter((one) => one.level === level);
  return paragraphs(
    [verdict(status)],
    memberTable(status, verbose),
    isWell(status) ? [...facts, ...notes] : facts,
    problemLines({ title: 'Wrong', tone: 'bad' }, of('problem'), verbose),
    problemLines({ title: 'Not known', tone: 'doubtful' }, of('unknown'), verbose),
    doingLines(status, verbose),
    proxyTable(status, verbose),
    isWell(status) ? [] : notes,
    verbose ? eventLines(events?.slice(0, VERBOSE_EVENTS)) : [],
  );
}

/** If all is well, the table of members says enough about the primary and the streaming standbys. */
function doingLines(status: ClusterStatus, verbose: boolean): readonly Line[] {
  const isAtRest = (member: string): boolean =>
    status.members.some(({ name, role, streaming }) => name === member && (role === 'primary' || streaming));
  const shown = status.doing.filter(({ member }) => verbose || !isWell(status) || !isAtRest(member));
  if (shown.length === 0) return [];
  return [
    { text: 'What pgcm does with PostgreSQL', tone: 'strong' },
    ...shown.map(({ member, text }) => ({ text: `  ${plainUpTo(LONGEST_ENTRY, `${member}  ${text}`)}` })),
  ];
}

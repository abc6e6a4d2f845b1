import type { ClusterStatus } from '../../checks/status.js';
import { paragraphs, type Line } from '../terminal/lines.js';
import { LONGEST_ENTRY, plainUpTo } from '../text/format.js';
import { eventLines, type ClusterEvent } from './events.js';
import {
  explainFact,
  lastEventFact,
  mainFacts,
  noteFacts,
  verboseFacts,
  answerFacts,
  withJobsTogether,
} from './facts.js';
import { problemLines, eachAlone, isHostDown, TONES } from './problems.js';
import { memberTable, proxyTable } from './tables.js';
import { seemsLost } from '../../domain/checks/causes.js';

export interface Layout {
  readonly verbose: boolean;
  /** The newest first. Leave them out to show them elsewhere. */
  readonly events?: readonly ClusterEvent[] | undefined;
  /** Whether nothing tells this host where its cluster is. */
  readonly isUnconfigured?: boolean;
}

const VERBOSE_EVENTS = 10;

const NOT_SET_UP: readonly Line[] = [
  { text: 'Not well: this host has no configuration, and pgcm finds no cluster.', tone: 'bad' },
  { text: '  To create a cluster, run: pgcm init' },
  { text: '  To join one, run pgcm token on one of its database hosts. It prints the pgcm join command.' },
  { text: '  To see what pgcm has tried, run: pgcm status --verbose' },
];

/** The text of `pgcm status`. What matters most comes first. */
export function statusLines(
  status: ClusterStatus,
  { verbose, events, isUnconfigured }: Layout,
): readonly Line[] {
  const { route, members, proxies = [], verdict } = status;
  const isEmpty = route === undefined && members.length + proxies.length === 0;
  if (isUnconfigured === true && isEmpty && !verbose) return NOT_SET_UP;
  const facts = [...mainFacts(status), ...(verbose ? verboseFacts(status) : lastEventFact(events, status))];
  const causes = verbose ? eachAlone(verdict.causes) : verdict.causes;
  const notes = causes.filter(({ standing }) => standing === 'note');
  const isBrief = !verbose && status.findings.some(isHostDown);
  return paragraphs(
    [
      { text: plainUpTo(LONGEST_ENTRY, verdict.headline.text), tone: TONES[verdict.level] },
      ...answerFacts(status),
    ],
    ...problemLines(causes),
    memberTable(status, verbose),
    withJobsTogether([...facts, ...noteFacts(notes, isBrief), ...explainFact(causes)]),
    doingLines(status, verbose),
    proxyTable(status, verbose),
    verbose ? eventLines(events?.slice(0, VERBOSE_EVENTS)) : [],
  );
}

/** If all is well, the table of members says enough about the primary and the streaming standbys. */
function doingLines(status: ClusterStatus, verbose: boolean): readonly Line[] {
  const isAtRest = (member: string): boolean =>
    status.members.some(({ name, role, streaming }) => name === member && (role === 'primary' || streaming));
  const shown = status.doing.filter(
    ({ member, isIdle = false }) =>
      verbose ||
      !(
        isIdle ||
        seemsLost(member, status.findings) ||
        (status.verdict.level === 'well' && isAtRest(member))
      ),
  );
  if (shown.length === 0) return [];
  return [
    { text: 'What pgcm does with PostgreSQL', tone: 'strong' },
    ...shown.map(({ member, text }) => ({ text: `  ${plainUpTo(LONGEST_ENTRY, `${member}  ${text}`)}` })),
  ];
}

import type { ClusterStatus } from '../../checks/status.js';
import { paragraphs, type Line } from '../terminal/lines.js';
import { LONGEST_ENTRY, plainUpTo } from '../text/format.js';
import { eventLines, type ClusterEvent } from './events.js';
import {
  explainFact,
  isRunningJob,
  lastEventFact,
  mainFacts,
  noteFacts,
  verboseFacts,
  answerFacts,
  withJobsTogether,
} from './facts.js';
import { problemLines, eachAlone } from './problems.js';
import { memberTable, proxyTable } from './tables.js';
import { verdict } from './verdict.js';
import { isDueToPlannedWork, isWell, type JudgedFinding } from '../../domain/checks/verdict.js';
import { rowOf } from '../../domain/checks/finding-kinds.js';
import { causesOf, seemsLost } from '../../domain/checks/causes.js';
import { IDLE_PRIMARY, IDLE_STANDBY } from '../../domain/cluster/doing.js';
import { busyWith } from '../../checks/repairs.js';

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
  const { route, members, proxies = [] } = status;
  const isEmpty = route === undefined && members.length + proxies.length === 0;
  if (isUnconfigured === true && isEmpty && !verbose) return NOT_SET_UP;
  const facts = [...mainFacts(status), ...(verbose ? verboseFacts(status) : lastEventFact(events, status))];
  const urgent = pointingToJob(status.findings).sort((a, b) => rankOf(a) - rankOf(b));
  const causes = verbose ? eachAlone(urgent) : causesOf(urgent);
  const of = (level: JudgedFinding['level']): typeof causes =>
    causes.filter(({ first }) => first.level === level);
  return paragraphs(
    [verdict(status, of('problem').length), ...answerFacts(status)],
    problemLines(
      busyWith(status) === undefined
        ? { title: 'Wrong', tone: 'bad' }
        : { title: 'Meanwhile', tone: 'doubtful' },
      of('problem'),
    ),
    problemLines({ title: 'Not known', tone: 'doubtful' }, of('unknown')),
    memberTable(status, verbose),
    withJobsTogether([
      ...facts,
      ...noteFacts(of('note')),
      ...explainFact([...of('problem'), ...of('unknown'), ...of('note')]),
    ]),
    doingLines(status, verbose),
    proxyTable(status, verbose),
    verbose ? eventLines(events?.slice(0, VERBOSE_EVENTS)) : [],
  );
}

function pointingToJob(findings: readonly JudgedFinding[]): JudgedFinding[] {
  const hasJob = findings.some((one) => one.level === 'note' && isRunningJob(one));
  return findings.map((one) =>
    hasJob && isDueToPlannedWork(one) && !one.wayOut.startsWith('wait')
      ? {
          ...one,
          wayOut: `wait for the running job (see below)${one.wayOut && `. If it is stuck, ${one.wayOut}`}`,
        }
      : one,
  );
}

function rankOf({ kind, level, severity }: JudgedFinding): number {
  if (level === 'note') return 3;
  if (kind === 'moving' || rowOf(kind).harms === 'writes') return 0;
  return severity === 'critical' ? 1 : 2;
}

/** If all is well, the table of members says enough about the primary and the streaming standbys. */
function doingLines(status: ClusterStatus, verbose: boolean): readonly Line[] {
  const isAtRest = (member: string): boolean =>
    status.members.some(({ name, role, streaming }) => name === member && (role === 'primary' || streaming));
  const shown = status.doing.filter(
    ({ member, text }) =>
      verbose ||
      !(
        [IDLE_PRIMARY, IDLE_STANDBY].includes(text) ||
        seemsLost(member, status.findings) ||
        (isWell(status) && isAtRest(member))
      ),
  );
  if (shown.length === 0) return [];
  return [
    { text: 'What pgcm does with PostgreSQL', tone: 'strong' },
    ...shown.map(({ member, text }) => ({ text: `  ${plainUpTo(LONGEST_ENTRY, `${member}  ${text}`)}` })),
  ];
}

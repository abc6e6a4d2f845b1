import type { ClusterStatus } from '../../checks/status.js';
import type { Line } from '../terminal/lines.js';
import { age, counted, LONGEST_ENTRY, plainUpTo } from '../text/format.js';
import type { ClusterEvent } from './events.js';
import { isServing } from './tables.js';
import { waitText } from '../../domain/problems/judge/verdict.js';
import { holderName } from '../../domain/problems/switchover/cluster.js';
import { describeCertificate } from '../../domain/operations/upkeep.js';
import { isRunningJob, labelledAnswers } from '../../domain/checks/verdict.js';
import { describeAlike, type Cause } from '../../domain/checks/causes.js';
import { describeFinding, type Finding } from '../../domain/checks/finding.js';

/** The lines with a label. */

interface LabelledLine extends Line {
  readonly label: string;
}

function fact(label: string, text: string): LabelledLine {
  return { label, text: `${label.padEnd(10)}${plainUpTo(LONGEST_ENTRY, text)}` };
}

/** "All is well" answers all of these. */
export function answerFacts({ verdict }: ClusterStatus): readonly LabelledLine[] {
  return verdict.level === 'well'
    ? []
    : labelledAnswers(verdict).map(([label, { text }]) => fact(label, text));
}

export function mainFacts(status: ClusterStatus): readonly LabelledLine[] {
  const { verdict, lock } = status;
  return [
    ...(verdict.level === 'well' && verdict.successors ? [fact('Failover', verdict.successors.text)] : []),
    fact('Clients', clientsText(status)),
    ...backupFacts(status),
    ...(typeof lock === 'object' ? [fact('Running', holderText(lock, status.takenAt))] : []),
  ];
}

function backupFacts({ backups, takenAt }: ClusterStatus): readonly LabelledLine[] {
  if (backups === undefined) return [];
  const ago = (time: string | undefined): string =>
    time === undefined ? 'never' : `${age(time, backups.primaryTime ?? takenAt)} ago`;
  const { backedUpAt, archivedAt, verifiedAt, ranges, jobs } = backups;
  const spans = ranges.slice(-3).map(({ from, to }) => `${ago(from)} to ${ago(to)}`);
  const earlier = ranges.length > spans.length ? '. For earlier ranges, see: pgcm backup list' : '';
  return [
    fact('Backups', `made ${ago(backedUpAt)}, WAL archived ${ago(archivedAt)}, verified ${ago(verifiedAt)}`),
    ...(ranges.length > 1 ? [fact('Restore', `from ${spans.join(', and from ')}${earlier}`)] : []),
    ...jobs.map((job) => fact('Running', job)),
  ];
}

export function lastEventFact(
  events: readonly ClusterEvent[] | undefined,
  status: ClusterStatus,
): readonly LabelledLine[] {
  const [last] = events ?? [];
  return last === undefined ? [] : [fact('Latest', `${age(last.at, status.takenAt)} ago: ${last.text}`)];
}

/** @param isBrief leaves out the advice, except for running jobs */
export function noteFacts(notes: readonly Cause<Finding>[], isBrief: boolean): readonly LabelledLine[] {
  return notes.map((note) => {
    const isJob = isRunningJob(note.first);
    const wayOut = isBrief && !isJob ? '' : note.first.wayOut;
    const line = describeFinding({ subject: '', text: describeAlike(note), wayOut });
    return { ...fact(isJob ? 'Running' : 'Note', line), tone: 'doubtful' };
  });
}

/** Names the findings in the order in which the status shows them. */
export function explainFact(causes: readonly Cause<Finding>[]): readonly LabelledLine[] {
  const kinds = new Set(causes.map(({ first }) => first.kind));
  return kinds.size === 0 ? [] : [{ ...fact('Help', `pgcm explain ${[...kinds].join(' ')}`), tone: 'faint' }];
}

export function withJobsTogether(facts: readonly LabelledLine[]): readonly LabelledLine[] {
  const jobs = facts.filter(({ label }) => label === 'Running');
  return facts.flatMap((line) => (line === jobs[0] ? jobs : jobs.includes(line) ? [] : [line]));
}

export function verboseFacts(status: ClusterStatus): readonly LabelledLine[] {
  const {
    lock,
    request,
    moves,
    entitled,
    allCertificates: [first],
  } = status;
  const asked = moves?.length === 0 ? 'none' : `requested by switchover ${moves?.join(', ') ?? ''}`;
  return [
    fact('Route', routeText(status)),
    fact(
      'Lock',
      typeof lock === 'object' ? `held by ${holderText(lock, status.takenAt)}` : (lock ?? 'not known'),
    ),
    ...(typeof request === 'object'
      ? [fact('Request', `pause request of switchover ${request.id}, phase ${request.phase}`)]
      : []),
    fact('Moves', moves === undefined ? 'not known' : asked),
    ...(entitled === undefined ? [] : [fact('Entitled', `${entitled.join(', ')} may be promoted`)]),
    ...(first === undefined
      ? []
      : [
          fact(
            'Certs',
            `valid until ${first.expires.slice(0, 10)} (${first.kind === 'host' ? first.host : describeCertificate(first)})`,
          ),
        ]),
    ...(status.limits ?? []).map((limit) => fact('Limit', limit)),
  ];
}

function clientsText(status: ClusterStatus): string {
  const { proxies, vanished, route, members } = status;
  if (proxies === undefined) return 'not known';
  const all = proxies.length + vanished.length;
  if (all === 0) return 'no proxy is registered';
  const waits = waitText(
    proxies.reduce((sum, proxy) => sum + proxy.clientsWaiting, 0),
    proxies.some(({ hold, pause }) => hold.kind === 'held' || pause.kind === 'paused'),
  );
  if (route === undefined) return `${counted(all, 'proxy', 'proxies')}, and ${waits}`;
  const serving = proxies.filter((proxy) => isServing(proxy, status)).length;
  const share = `${serving === all ? '' : `${serving} of `}${counted(all, 'proxy', 'proxies')}`;
  const primary = members.find(({ address }) => address === route.address)?.name ?? route.address;
  return `${share} ${all === 1 || serving === 1 ? 'leads' : 'lead'} to ${primary}, and ${waits}`;
}

function routeText({ route, members, takenAt }: ClusterStatus): string {
  if (route === undefined) return 'not known';
  const name = members.find(({ address }) => address === route.address)?.name;
  const since = route.since === undefined ? '' : `, for ${age(route.since, takenAt)}`;
  return `${route.address}${name === undefined ? '' : ` (${name})`}${since}`;
}

function holderText({ holder }: Extract<ClusterStatus['lock'], object>, now: string): string {
  return holder === undefined
    ? 'an unidentified failover (probably run by pgsql-cluster-manager, the predecessor of pgcm)'
    : `${holderName(holder)} on ${holder.host}, pid ${holder.pid}, for ${age(holder.since, now)}`;
}

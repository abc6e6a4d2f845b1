import type { JournalEntry } from '../../domain/operation.js';
import type { HistoryListing } from '../../domain/stores.js';
import type { Finding, ProxyState, SwitchoverReport } from '../../domain/switchover.js';
import { isWell, type ClusterStatus } from '../../checks/status.js';
import { describePause } from '../../switchover/report.js';
import { age, bytes, columns, plain, plainUpTo, formatSpan } from './format.js';

/** The text output of `pgcm status`. */
export function statusText(status: ClusterStatus): string {
  const parts = [
    overview(status),
    membersText(status),
    section(
      'What pgcm does with PostgreSQL',
      status.doing.map(({ member, text }) => `${member}  ${text}`),
    ),
    proxiesText(status),
    lastFailoversText(status.history),
    section('Wrong', status.wrong),
    section('Not known', status.unknown),
    section('Note', status.notes),
    isWell(status) ? ['All is well.'] : [],
  ];
  const shown = parts.filter((lines) => lines.length > 0).map((lines) => lines.join('\n'));
  return `${shown.join('\n\n')}\n`;
}

/** Long enough for an error of PostgreSQL and the advice that follows it. */
const LONGEST_ENTRY = 2_000;

function section(title: string, texts: readonly string[]): readonly string[] {
  return texts.length === 0 ? [] : [title, ...texts.map((text) => `  ${plainUpTo(LONGEST_ENTRY, text)}`)];
}

function overview(status: ClusterStatus): readonly string[] {
  const { request, moves, entitled } = status;
  const asked = moves?.length === 0 ? 'none' : `requested by switchover ${moves?.join(', ') ?? ''}`;
  const rows = [
    ['Route', routeText(status)],
    ['Lock', lockText(status)],
    ...(typeof request === 'object'
      ? [['Request', `pause request of switchover ${request.id}, phase ${request.phase}`]]
      : []),
    ['Moves', moves === undefined ? 'not known' : asked],
    ...(entitled === undefined ? [] : [['Entitled', `${entitled.join(', ')} may be promoted`]]),
    ...certificatesText(status),
  ];
  return rows.map(([what = '', text = '']) => `${what.padEnd(9)}${plain(text)}`);
}

/** The row "Certs", which shows the earliest expiry date of any certificate, and the host of that certificate. */
function certificatesText({ certificates }: ClusterStatus): readonly (readonly string[])[] {
  const [first] = certificates.toSorted((a, b) => (a.expires < b.expires ? -1 : 1));
  return first === undefined ? [] : [['Certs', `valid until ${first.expires.slice(0, 10)} (${first.host})`]];
}

function routeText({ route, members, takenAt }: ClusterStatus): string {
  if (route === undefined) return 'not known';
  const name = members.find(({ address }) => address === route.address)?.name;
  const since = route.since === undefined ? '' : `, for ${age(route.since, takenAt)}`;
  return `${route.address}${name === undefined ? '' : ` (${name})`}${since}`;
}

function lockText({ lock, takenAt }: ClusterStatus): string {
  if (lock === undefined) return 'not known';
  if (lock === 'free') return 'free';
  if (lock.holder === undefined)
    return 'held by an unidentified failover (probably run by pgsql-cluster-manager, the predecessor of pgcm)';
  const { id, host, pid, since } = lock.holder;
  return `held by switchover ${id} on ${host}, pid ${pid}, for ${age(since, takenAt)}`;
}

function membersText({ members }: ClusterStatus): readonly string[] {
  if (members.length === 0) return ['Members  not known'];
  return columns(
    ['MEMBER', 'ADDRESS', 'ROLE', 'SYNC', 'WAL', 'LAG', 'TIMELINE', 'API'],
    members.map(({ name, address, online, role, syncState, streaming, lag, timeline, api }) => [
      name,
      address || '-',
      online === false ? 'offline' : role,
      role === 'standby' ? syncState : '-',
      streaming === undefined ? '-' : streaming ? 'streaming' : 'none',
      bytes(lag),
      timeline === undefined ? '-' : String(timeline),
      api || '-',
    ]),
  );
}

function countWorking(bouncers: readonly { readonly error: string }[]): string {
  return `${bouncers.filter(({ error }) => error === '').length} of ${bouncers.length}`;
}

function proxiesText({ proxies, vanished, route }: ClusterStatus): readonly string[] {
  if (proxies === undefined) return ['Proxies  not known'];
  if (proxies.length + vanished.length === 0) return ['Proxies  none'];
  const rows = proxies.map((proxy) => [
    proxy.id,
    proxy.host,
    proxy.route === undefined ? 'none' : `${proxy.route.address}${routeFreshness(proxy, route)}`,
    proxy.hold.kind === 'none' ? proxy.pause.kind : heldText[proxy.hold.kind],
    String(proxy.clientsWaiting),
    countWorking([...proxy.bouncers, ...(proxy.endpoints ?? [])]),
  ]);
  const gone = vanished.map(({ id, host }) => [id, host, 'gone', '-', '-', '-']);
  return columns(['PROXY', 'HOST', 'ROUTE', 'PAUSE', 'WAITING', 'BOUNCERS'], [...rows, ...gone]);
}

/**
 * The texts for the column PAUSE while a proxy cannot reach a primary.
 * - `held`: clients wait.
 * - `over`: the outage has lasted longer than the option `hold-timeout` allows, so clients get errors.
 */
const heldText = { held: 'held: no primary', over: 'errors: no primary' } as const;

function routeFreshness(proxy: ProxyState, route: ClusterStatus['route']): string {
  if (proxy.route === undefined || route === undefined) return '';
  return proxy.route.revision >= route.revision ? ' (current)' : ' (old)';
}

function lastFailoversText(reports: readonly SwitchoverReport[] | undefined): readonly string[] {
  if (reports === undefined) return ['Last failovers  not known'];
  if (reports.length === 0) return ['Last failovers  none'];
  const lines = columns(
    ['BEGUN (UTC)', 'OUTCOME', 'MOVE', 'CLIENTS'],
    reports.map((report) => [
      report.startedAt.slice(0, 19).replace('T', ' '),
      `${report.outcome} (${report.status})`,
      `${report.from?.name ?? '?'} -> ${report.to?.name ?? '?'}`,
      report.pause === 0 ? 'not paused' : `paused for ${formatSpan(report.pause)}`,
    ]),
  );
  return ['Last failovers', ...lines.map((line) => `  ${line}`)];
}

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
  const { from, to, steps } = report;
  const move = `${from?.name ?? 'not known'} -> ${to?.name ?? 'not known'}`;
  return [
    `${report.startedAt}  ${report.outcome} (exit status ${report.status})  ${move}`,
    `  ${report.message}`,
    `  took ${formatSpan(report.elapsed)}; ${describePause(report, formatSpan)}`,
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

import { describeLag, type MemberStatus } from '../../checks/members.js';
import type { ClusterStatus } from '../../checks/status.js';
import { seemsLost } from '../../domain/checks/causes.js';
import type { ProxyState } from '../../domain/cluster/switchover.js';
import type { Line, Tone } from '../terminal/lines.js';
import { columns } from '../text/format.js';
import { TONES } from './problems.js';
import type { VerdictLevel } from '../../domain/checks/verdict.js';

export interface TableRow {
  readonly cells: readonly string[];
  readonly tone?: Tone | undefined;
}

export function table(heads: readonly string[], rows: readonly TableRow[]): readonly Line[] {
  const texts = columns(
    heads,
    rows.map(({ cells }) => cells),
  );
  return texts.map((text, at) => ({ text, tone: at === 0 ? 'faint' : rows[at - 1]?.tone }));
}

export function memberTable({ members, verdict }: ClusterStatus, verbose: boolean): readonly Line[] {
  if (members.length === 0) return [{ text: 'Members  not known' }];
  const shown = (cells: readonly string[]): readonly string[] => (verbose ? cells : cells.slice(0, -2));
  return table(
    shown(['MEMBER', 'ADDRESS', 'ROLE', 'SYNC', 'WAL', 'LAG', 'TIMELINE', 'API']),
    members.map((member) => ({
      cells: shown(memberCells(member)),
      tone: memberTone(member, verdict.members.get(member.name)),
    })),
  );
}

function memberCells(member: MemberStatus): readonly string[] {
  const { name, address, online, role, syncState, streaming, timeline, api } = member;
  return [
    name,
    address || '-',
    online === false ? 'offline' : role,
    role === 'standby' ? syncState : '-',
    streaming === undefined ? '-' : streaming ? 'streaming' : 'none',
    describeLag(member) ?? '-',
    timeline === undefined ? '-' : String(timeline),
    api || '-',
  ];
}

function memberTone({ role }: MemberStatus, level: VerdictLevel = 'well'): Tone | undefined {
  if (level !== 'well') return TONES[level];
  return role === 'primary' ? 'strong' : undefined;
}

/** Whether the proxy lets its clients through to the published primary. */
export function isServing(proxy: ProxyState, { route }: ClusterStatus): boolean {
  const isCurrent = proxy.route !== undefined && proxy.route.revision >= (route?.revision ?? 0n);
  const works = [...proxy.bouncers, ...(proxy.endpoints ?? [])].every(({ error }) => error === '');
  return isCurrent && works && proxy.hold.kind === 'none' && proxy.pause.kind !== 'paused';
}

const MOST_PROXIES = 5;

/** Without `verbose`, only the first few proxies that do not serve their clients. */
export function proxyTable(status: ClusterStatus, verbose: boolean): readonly Line[] {
  const rows: readonly TableRow[] = [
    ...(status.proxies ?? [])
      .filter((proxy) => verbose || !(isServing(proxy, status) || seemsLost(proxy.id, status.findings)))
      .map((proxy): TableRow => ({
        cells: proxyCells(proxy, status.route),
        tone: isServing(proxy, status) ? undefined : 'doubtful',
      })),
    ...(verbose ? status.vanished : []).map(({ id, host }): TableRow => ({
      cells: [id, host, 'gone', '-', '-', '-'],
      tone: 'bad',
    })),
  ];
  if (rows.length === 0) return [];
  const shown = verbose ? rows : rows.slice(0, MOST_PROXIES);
  const hidden = rows.length - shown.length;
  return [
    ...table(['PROXY', 'HOST', 'ROUTE', 'PAUSE', 'WAITING', 'BOUNCERS'], shown),
    ...(hidden === 0 ? [] : [{ text: `and ${hidden} more: pgcm status --verbose` }]),
  ];
}

/** `held`: clients wait. `over`: the outage has lasted longer than `hold-timeout`, so clients get errors. */
const heldText = { held: 'held: no primary', over: 'errors: no primary' } as const;

function proxyCells(proxy: ProxyState, route: ClusterStatus['route']): readonly string[] {
  const bouncers = [...proxy.bouncers, ...(proxy.endpoints ?? [])];
  const freshness =
    route && proxy.route && (proxy.route.revision >= route.revision ? ' (current)' : ' (old)');
  return [
    proxy.id,
    proxy.host,
    proxy.route === undefined ? 'none' : `${proxy.route.address}${freshness ?? ''}`,
    proxy.hold.kind === 'none' ? proxy.pause.kind : heldText[proxy.hold.kind],
    String(proxy.clientsWaiting),
    `${bouncers.filter(({ error }) => error === '').length} of ${bouncers.length}`,
  ];
}

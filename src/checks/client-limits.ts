import { notice, type Finding } from '../domain/checks/finding.js';
import type { ProxyState } from '../domain/cluster/switchover.js';
import type { WaitLimit } from '../domain/routing/wait-limits.js';
import { formatDuration } from '../domain/spans.js';
import type { Milliseconds } from '../domain/time.js';

// What can end single clients although the cluster works. The administrator has chosen it, so these are only notices.

const MOST_NAMES = 5;

function some(all: readonly string[]): string {
  const names = [...new Set(all)];
  return names.slice(0, MOST_NAMES).join(', ') + (names.length > MOST_NAMES ? ' and more' : '');
}

const subjectOf = (proxies: readonly ProxyState[]): string =>
  `${proxies.length === 1 ? 'proxy' : 'proxies'} ${some(proxies.map(({ id }) => id))}`;

/** Logins that were closed on purpose, and whose pools still have connections. */
export function closedLoginFindings(proxies: readonly ProxyState[]): readonly Finding[] {
  const concerned = proxies.filter(({ rehearsal }) => (rehearsal?.closedLogins?.length ?? 0) > 0);
  if (concerned.length === 0) return [];
  const logins = concerned
    .flatMap(({ rehearsal }) => rehearsal?.closedLogins ?? [])
    .map(({ about, why }) => `${about} (${why})`);
  const text = `PgBouncer still has connections for logins that PostgreSQL now refuses: ${some(logins)}. Their clients work only until these connections end, at the latest in a switchover`;
  return [
    notice('login-closed', subjectOf(concerned), text, 'if they are still needed, allow the login again'),
  ];
}

/** One notice for all limits that are shorter than a wait. */
function limitFindings(
  proxies: readonly ProxyState[],
  isShort: (limit: WaitLimit, proxy: ProxyState) => boolean,
  wait: (concerned: readonly ProxyState[]) => string,
  option: string,
): readonly Finding[] {
  const shortOf = (proxy: ProxyState): readonly WaitLimit[] =>
    proxy.rehearsal?.waitLimits?.filter((one) => isShort(one, proxy)) ?? [];
  const concerned = proxies.filter((proxy) => shortOf(proxy).length > 0);
  if (concerned.length === 0) return [];
  const limits = concerned
    .flatMap(shortOf)
    .map(({ setting, entry, limit }) => `${setting}${entry && ` of ${entry}`} (${formatDuration(limit)})`);
  const text = `PgBouncer counts a client's wait towards ${some(limits)}, and then disconnects it, but ${wait(concerned)}`;
  const wayOut = `raise that limit in PgBouncer's template or NAME.local.ini, or lower ${option}`;
  return [notice('wait-limit', subjectOf(concerned), text, wayOut)];
}

/** @param isOutage the proxies then lift the limits that apply to all clients */
export function pauseLimitFindings(
  proxies: readonly ProxyState[],
  expiry: Milliseconds | 'never',
  isOutage: boolean,
): readonly Finding[] {
  const isShort = ({ setting, entry, limit }: WaitLimit, { bouncers }: ProxyState): boolean => {
    // The finding query-wait-timeout names that of a pooled PgBouncer.
    const isNamed =
      setting === 'query_wait_timeout' && bouncers.some((one) => one.queryWaitTimeout === limit);
    return (expiry === 'never' || limit < expiry) && (entry !== '' || !(isOutage || isNamed));
  };
  const longest = expiry === 'never' ? 'no limit' : formatDuration(expiry);
  const wait = (): string => `a pause can last as long as pause-expiry (${longest})`;
  return limitFindings(proxies, isShort, wait, 'pause-expiry');
}

export function holdLimitFindings(proxies: readonly ProxyState[]): readonly Finding[] {
  const holdOf = ({ rehearsal }: ProxyState): Milliseconds => rehearsal?.holdTimeout ?? 0;
  const wait = (concerned: readonly ProxyState[]): string =>
    `after the loss of the primary, clients can wait as long as hold-timeout (${formatDuration(Math.max(...concerned.map(holdOf)))})`;
  return limitFindings(proxies, ({ limit }, proxy) => limit < holdOf(proxy), wait, 'hold-timeout');
}

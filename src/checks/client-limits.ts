import type { Finding } from '../domain/checks/finding.js';
import type { ProxyState } from '../domain/cluster/switchover.js';
import type { WaitLimit } from '../domain/routing/wait-limits.js';
import type { Milliseconds } from '../domain/time.js';
import { foreign } from '../domain/problems/problem.js';
import { firstNames, proxyFinding } from '../domain/problems/switchover/proxies.js';

// What can end single clients although the cluster works. The administrator has chosen it, so these are only notices.

/** One finding for all these proxies. There can be thousands, so its subject names only the first. */
function about(
  proxies: readonly ProxyState[],
  find: (ids: readonly string[]) => Finding,
): readonly Finding[] {
  const ids = proxies.map(({ id }) => id);
  if (ids.length === 0) return [];
  return [{ ...find(ids), subject: `${ids.length === 1 ? 'proxy' : 'proxies'} ${firstNames(ids)}` }];
}

/** Logins that were closed on purpose, and whose pools still have connections. */
export function closedLoginFindings(proxies: readonly ProxyState[]): readonly Finding[] {
  const concerned = proxies.filter(({ rehearsal }) => (rehearsal?.closedLogins?.length ?? 0) > 0);
  const logins = concerned
    .flatMap(({ rehearsal }) => rehearsal?.closedLogins ?? [])
    .map((login) => ({ about: login.about, why: foreign(login.why) }));
  return about(concerned, (ids) => proxyFinding('closed-logins-in-pools', ids, { logins }));
}

function shortLimits(
  proxies: readonly ProxyState[],
  isShort: (limit: WaitLimit, proxy: ProxyState) => boolean,
): { readonly concerned: readonly ProxyState[]; readonly limits: readonly WaitLimit[] } {
  const shortOf = (proxy: ProxyState): readonly WaitLimit[] =>
    proxy.rehearsal?.waitLimits?.filter((one) => isShort(one, proxy)) ?? [];
  return {
    concerned: proxies.filter((proxy) => shortOf(proxy).length > 0),
    limits: proxies.flatMap(shortOf),
  };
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
  const { concerned, limits } = shortLimits(proxies, isShort);
  return about(concerned, (ids) => proxyFinding('wait-limit-below-pause', ids, { limits, expiry }));
}

export function holdLimitFindings(proxies: readonly ProxyState[]): readonly Finding[] {
  const holdOf = ({ rehearsal }: ProxyState): Milliseconds => rehearsal?.holdTimeout ?? 0;
  const { concerned, limits } = shortLimits(proxies, ({ limit }, proxy) => limit < holdOf(proxy));
  const hold = Math.max(...concerned.map(holdOf));
  return about(concerned, (ids) => proxyFinding('wait-limit-below-hold', ids, { limits, hold }));
}

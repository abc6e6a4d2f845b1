import { asNotice, type Finding } from '../../domain/checks/finding.js';
import type { ProxyState } from '../../domain/cluster/switchover.js';
import { ofProxy, unprefixed } from '../../domain/problems/findings/phrases.js';
import { ofRelay } from '../../domain/problems/findings/relay.js';
import { foreign } from '../../domain/problems/problem.js';
import { groupsOf } from '../../domain/groups.js';
import { laneNames, type SessionTally } from '../../domain/relay/lanes.js';
import { proxiesOf, type Facts } from '../observe.js';
import { carriedPids, sessionPids } from '../findings/endpoints.js';

export function relayFindings(facts: Facts): readonly Finding[] {
  const all = proxiesOf(facts);
  const where = (
    code: 'relay-not-set-up' | 'relay-runs-old-code',
    holds: (proxy: ProxyState) => boolean,
  ): readonly Finding[] => {
    const proxies = all.filter(holds).map(({ id }) => id);
    return proxies.length === 0 ? [] : [unprefixed(asNotice(ofRelay(code, proxies, { proxies })))];
  };
  const lacksRelay = (proxy: ProxyState): boolean =>
    proxy.relay === undefined && carriedPids([proxy]).size === 0 && sessionPids([proxy]).size > 0;
  return [
    ...all.flatMap(({ id, host, relay }) => [
      ...(relay?.error ? [ofProxy(ofRelay('relay-fails', id, { host, error: foreign(relay.error) }))] : []),
      ...(relay?.isSaturated === true ? [ofProxy(ofRelay('relay-uses-processor', id))] : []),
    ]),
    ...groupsOf(all, ({ relay }) => relay?.awaitRestart).flatMap((group) => {
      const [proxies, endpoints = []] = [group.map(({ id }) => id), group[0].relay?.awaitRestart];
      const units = laneNames
        .filter((name) => endpoints.includes(name))
        .map((name) => (name === 'pooled' ? 'pgbouncer' : `pgcm-pgbouncer@${name}`));
      return units.length === 0
        ? []
        : unprefixed(ofRelay('bouncer-awaits-restart', proxies, { proxies, units }));
    }),
    ...where('relay-not-set-up', lacksRelay),
    ...where('relay-runs-old-code', ({ relay }) => relay?.isOld === true),
  ];
}

export function carriedSessionFindings(facts: Facts): readonly Finding[] {
  const { size: sessions } = carriedPids(proxiesOf(facts));
  return sessions === 0 ? [] : [ofRelay('switchover-holds-sessions', [], { sessions })];
}

/**
 * Replaces the general notice by the figures and the reasons.
 * @param tallies by the id of the proxy
 */
export function withTallies(
  findings: readonly Finding[],
  tallies: readonly (readonly [proxy: string, tally: SessionTally])[],
  when: 'before' | 'after',
): readonly Finding[] {
  const sum = (of: 'carried' | 'closed'): number => tallies.reduce((all, [, tally]) => all + tally[of], 0);
  const counts = { carried: sum('carried'), closed: sum('closed') };
  const groups = tallies.flatMap(([proxy, tally]) =>
    tally.groups.map((group) =>
      unprefixed(ofRelay(when === 'before' ? 'session-would-close' : 'session-closed', proxy, group)),
    ),
  );
  const total = ofRelay(when === 'before' ? 'switchover-carries-sessions' : 'sessions-carried', [], counts);
  return [
    ...findings.filter((one) => !ofRelay.is(one, 'switchover-holds-sessions')),
    ...(counts.carried + counts.closed === 0 ? [] : [total, ...groups.slice(0, MOST_NAMED)]),
  ];
}

const MOST_NAMED = 20;

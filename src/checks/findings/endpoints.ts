import { moreSessions } from '../../domain/routing/pool-room.js';
import { commandFor } from './pools.js';
import type { ProxyState } from '../../domain/cluster/switchover.js';
import { isSameName } from '../absence.js';
import { proxiesOf, valueOf, type Facts } from '../observe.js';
import type { Finding } from '../../domain/checks/finding.js';
import { ofEndpoints } from '../../domain/problems/findings/endpoints.js';
import { ofProxy, unprefixed } from '../../domain/problems/findings/phrases.js';
import { foreign } from '../../domain/problems/problem.js';

import { carriedPids } from '../relay/backends.js';

export { carriedPids };
export { countSessions } from '../../domain/problems/findings/endpoints.js';

/** Notices about the three ways to connect. None of them stands in the way of a switchover. */

/** The process ids of the backends on the primary that serve the session endpoints. */
export function sessionPids(proxies: readonly ProxyState[]): ReadonlySet<number> {
  return new Set(proxies.flatMap(({ backends }) => backends?.sessions ?? []));
}

/** The same for the sessions that a switchover closes. */
export const directSessionPids = (proxies: readonly ProxyState[]): ReadonlySet<number> =>
  sessionPids(proxies).difference(carriedPids(proxies));

/** The same for the pooled and the session endpoints together. */
export const proxiedPids = (proxies: readonly ProxyState[]): ReadonlySet<number> =>
  new Set(proxies.flatMap(({ backends }) => backends?.pooled ?? []))
    .union(sessionPids(proxies))
    .union(carriedPids(proxies));

const idsOf = (proxies: readonly ProxyState[]): readonly string[] => proxies.map(({ id }) => id);

const ifAnyHost = (found: Finding): readonly Finding[] =>
  found.hosts.length === 0 ? [] : [unprefixed(found)];

export function closedSessionFindings(facts: Facts): readonly Finding[] {
  const proxies = idsOf(proxiesOf(facts).filter((proxy) => directSessionPids([proxy]).size > 0));
  const sessions = directSessionPids(proxiesOf(facts)).size;
  return ifAnyHost(ofEndpoints('switchover-closes-sessions', proxies, { sessions, proxies }));
}

export function brokenEndpointFindings(facts: Facts): readonly Finding[] {
  return proxiesOf(facts).flatMap(({ id, host, endpoints = [] }) =>
    endpoints.flatMap(({ name: endpoint, error }) =>
      error === ''
        ? []
        : ofProxy(ofEndpoints('endpoint-fails', id, { endpoint, host, error: foreign(error) })),
    ),
  );
}

export function fullEndpointFindings(facts: Facts): readonly Finding[] {
  return proxiesOf(facts).flatMap(({ id, host, endpoints = [], relay }) =>
    [
      ...endpoints.map(({ name, fullAt }) => ({ endpoint: name, limit: fullAt })),
      ...(relay?.full ?? []),
    ].flatMap(({ endpoint, limit }) => {
      if (limit === undefined) return [];
      const command = commandFor(facts, (room) => moreSessions(limit, room));
      return ofProxy(
        ofEndpoints('endpoint-at-limit', id, { endpoint, host, limit, ...(command && { command }) }),
      );
    }),
  );
}

const addressFindings =
  (code: 'listens-publicly' | 'listens-on-absent-address', of: (proxy: ProxyState) => readonly string[]) =>
  (facts: Facts): readonly Finding[] => {
    const proxies = proxiesOf(facts).filter((proxy) => of(proxy).length > 0);
    const listening = proxies.flatMap((one) => of(one).map((address) => ({ proxy: one.id, address })));
    return ifAnyHost(ofEndpoints(code, idsOf(proxies), { listening }));
  };

export const publicEndpointFindings = addressFindings('listens-publicly', (one) => one.publicAddresses ?? []);

export const absentAddressFindings = addressFindings('listens-on-absent-address', ({ listen = [] }) =>
  listen.flatMap(({ address, isAbsent }) => (isAbsent ? address : [])),
);

/** A host that replaces another does not inherit its `--listen`. */
export function healthCheckFindings(facts: Facts): readonly Finding[] {
  const seen = new Set(
    valueOf(facts.seen)?.flatMap(({ id, member }) =>
      facts.nodes.some(({ name }) => name === member) ? id : [],
    ),
  );
  const members = proxiesOf(facts).filter(
    ({ id, host }) => seen.has(id) || facts.nodes.some(({ name }) => isSameName(host, name)),
  );
  const open = members.filter(({ listen = [] }) =>
    listen.some(({ address }) => !['localhost', '127.0.0.1', '::1'].includes(address)),
  );
  const unset = idsOf(members.filter(({ listen }) => listen === undefined));
  if (open.length === 0) return [];
  return ifAnyHost(ofEndpoints('health-checks-missing', unset, { open: idsOf(open), unset }));
}

export function oldBouncerFindings(facts: Facts): readonly Finding[] {
  const proxies = idsOf(proxiesOf(facts).filter(({ preparesStatements }) => preparesStatements === false));
  return ifAnyHost(ofEndpoints('cannot-pool-prepared', proxies, { proxies }));
}

export function packetRuleFindings(facts: Facts): readonly Finding[] {
  const failing = proxiesOf(facts).filter(({ packetRuleError }) => packetRuleError !== undefined);
  const values = { proxies: idsOf(failing), error: foreign(failing[0]?.packetRuleError ?? '') };
  return ifAnyHost(ofEndpoints('cannot-delay-packets', values.proxies, values));
}

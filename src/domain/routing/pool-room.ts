import type { ProxyState, SeenProxy } from '../cluster/switchover.js';
import {
  hostConnections,
  mistakeInPool,
  mistakesInPools,
  poolRulesOf,
  sessionLimit,
  USUAL_POOLS,
  type PoolRules,
} from '../operations/spec-pools.js';
import type { Values } from '../operations/spec.js';
import { givesSessions, type FullPool, type PoolSetup } from './pool-state.js';

/** Whether the limits of all hosts fit into max_connections. `pgcm config` and the advice of `pgcm status` count alike. */

export interface HostCounts {
  /** Includes those that are down. */
  readonly all: number;
  /** At least 1. */
  readonly withSessions: number;
  /** That of a typical host. It tells the mode that the templates have. */
  readonly setup?: PoolSetup | undefined;
}

export function countHosts(proxies: readonly ProxyState[], seen: readonly SeenProxy[]): HostCounts {
  return {
    all: Math.max(1, new Set([...proxies, ...seen].map(({ id }) => id)).size),
    withSessions: Math.max(1, proxies.filter(({ backends }) => backends?.sessions.length).length),
    ...(proxies[0]?.pools?.hasModes === true && { setup: proxies[0].pools }),
  };
}

/** Each proxy has the probe, and the query for the roles. */
export const ownConnections = (proxies: number): number => 2 * proxies + 5;

/** What the pools of one host, and the sessions of all, can take. */
export function clientConnections(
  rules: PoolRules,
  { withSessions, setup }: HostCounts,
): { readonly perHost: number; readonly sessions: number } {
  // Most hosts never use the session endpoint, so only those that do count with their limit.
  if (!givesSessions(rules, setup))
    return { perHost: hostConnections(rules), sessions: withSessions * sessionLimit(rules, false) };
  // The hosts share what the pools leave, and the relays refuse the rest. One must be able to reach its own limit.
  const hasPools = rules.database.values().some(({ mode = 'session' }) => mode !== 'session');
  return { perHost: hasPools ? hostConnections(rules) : 0, sessions: sessionLimit(rules, true) };
}

export function connectionsNeeded(rules: PoolRules, hosts: HostCounts): number {
  const { perHost, sessions } = clientConnections(rules, hosts);
  return hosts.all * perHost + sessions + ownConnections(hosts.all);
}

export const roundedUp = (value: number, step: number): number => Math.ceil(value / step) * step;

export interface PoolRoom {
  readonly values: Values;
  readonly hosts: HostCounts;
  /** max_connections, and how many of them clients cannot use. */
  readonly total: number;
  readonly reserved: number;
}

/** Larger values that `pgcm config set` accepts. */
export interface Enlargement {
  readonly changes: Values;
  /** Set if they need a higher max_connections. */
  readonly maxConnections: number | undefined;
}

/** The first of the candidates that fits. If none does, the last one with a higher max_connections. */
function firstFitting(
  candidates: readonly Values[],
  { values, hosts, total, reserved }: PoolRoom,
): Enlargement | undefined {
  const needOf = (changes: Values): number =>
    connectionsNeeded(poolRulesOf({ ...values, ...changes }), hosts);
  const valid = candidates.filter(
    (changes) => Object.keys(changes).length > 0 && mistakesInPools({ ...values, ...changes }).length === 0,
  );
  const fitting = valid.find((changes) => needOf(changes) <= Math.max(total - reserved, needOf({})));
  if (fitting !== undefined) return { changes: fitting, maxConnections: undefined };
  const changes = valid.at(-1);
  return changes && { changes, maxConnections: roundedUp(needOf(changes) + reserved, 50) };
}

export function moreSessions(limit: number, room: PoolRoom): Enlargement | undefined {
  const candidates = [2, 1.5].map((factor) => ({ 'host-sessions': String(roundedUp(limit * factor, 10)) }));
  return firstFitting(candidates, room);
}

/** The present limits of a full pool. A `total` of 0 is none. */
export interface PoolLimits {
  readonly size: number;
  readonly total: number;
}

/** The keeper of the limit rounds each pool's share down. */
const NEAR_LIMIT = 0.8;

/** Otherwise something else keeps the pool small, such as a CONNECTION LIMIT. */
export const isAtLimits = ({ servers, allServers }: FullPool, { size, total }: PoolLimits): boolean =>
  servers >= size || (total > 0 && allServers >= NEAR_LIMIT * total);

/** Room for the waiting clients. A longer queue is no reason for a huge pool, which PostgreSQL could not serve either. */
export function largerPool(
  pool: FullPool,
  { size, total }: PoolLimits,
  room: PoolRoom,
): Enlargement | undefined {
  const { database, user, servers, clientsWaiting, allServers, allWaiting } = pool;
  const isOfRole = poolRulesOf(room.values).role.get(user)?.size !== undefined;
  const names = [...(isOfRole ? [] : [`database.${database}.pool-size`]), `role.${user}.pool-size`];
  const name = names.find((one) => mistakeInPool(one, '1') === undefined) ?? 'pool-size';
  const candidates = [5, 4, 3, 2, 1.5].map((factor): Values => {
    const wanted = roundedUp(Math.min(servers + clientsWaiting, servers * factor), 10);
    const ofPool = wanted > size ? { [name]: String(wanted) } : {};
    const others = Math.min(
      allServers - servers + allWaiting - clientsWaiting,
      (allServers - servers) * factor,
    );
    const whole = wanted + Math.max(USUAL_POOLS.size, roundedUp(others, 10));
    const limit = hostConnections(poolRulesOf({ ...room.values, ...ofPool }), total);
    return limit > 0 && whole > limit ? { ...ofPool, 'host-connections': String(whole) } : ofPool;
  });
  return firstFitting(candidates, room);
}

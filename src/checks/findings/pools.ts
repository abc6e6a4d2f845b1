import type { ConnectionSlots } from '../../domain/checks/checkup.js';
import { spareSlots } from '../../domain/relay/lanes.js';
import { carriedPids } from '../relay/backends.js';
import { describeShutOut } from '../../domain/routing/client-names.js';
import type { ProxyState } from '../../domain/cluster/switchover.js';
import { closedLoginFindings, holdLimitFindings } from '../client-limits.js';
import { groupsOf } from '../../domain/groups.js';
import { checkupOf, primaryNode, proxiesOf, reportOf, valueOf, type Facts } from '../observe.js';
import { asNotice, type Finding } from '../../domain/checks/finding.js';
import { ofPools } from '../../domain/problems/findings/pools.js';
import {
  NAMES_IN_PGBOUNCER,
  poolRulesOf,
  poolsMark,
  USUAL_POOLS,
} from '../../domain/operations/spec-pools.js';
import { ofProxy, unprefixed } from '../../domain/problems/findings/phrases.js';
import { ofPoolSettings } from '../../domain/problems/findings/pool-settings.js';
import { foreign } from '../../domain/problems/problem.js';
import {
  countHosts,
  isAtLimits,
  largerPool,
  ownConnections,
  roundedUp,
  type Enlargement,
  type PoolLimits,
  type PoolRoom,
} from '../../domain/routing/pool-room.js';
import { obstacleTo, type FullPool } from '../../domain/routing/pool-state.js';

/** Whether the clients of PgBouncer get a connection to PostgreSQL. */
export function poolFindings(facts: Facts): readonly Finding[] {
  const proxies = proxiesOf(facts);
  return [
    ...usedSlots(facts),
    ...outgrownSlots(facts, proxies),
    ...unappliedPools(facts, proxies),
    ...differingTemplates(facts, proxies),
    ...saturatedBouncers(proxies),
    ...reservedNames(proxies),
    ...closedLoginFindings(proxies),
    ...holdLimitFindings(proxies),
  ];
}

const NEARLY_ALL = 0.9;

const forClients = ({ total, reserved }: ConnectionSlots): number => total - reserved;

const raiseTo = (facts: Facts, member: string, least: number): { advised: number; isNative: boolean } => ({
  advised: roundedUp(least, 50),
  isNative: reportOf(facts, member)?.obeys === true,
});

function usedSlots(facts: Facts): readonly Finding[] {
  return facts.nodes.flatMap((node) => {
    const slots = checkupOf(node)?.server?.connections;
    if (slots === undefined || slots.used < NEARLY_ALL * forClients(slots)) return [];
    const cure = raiseTo(facts, node.name, 1.5 * slots.total);
    const found = ofPools('connections-run-out', node.name, { ...slots, ...cure });
    const spare = carriedPids(proxiesOf(facts)).size > 0 ? spareSlots(slots.total) : 0;
    return slots.used >= forClients(slots) - spare && node === primaryNode(facts) ? found : asNotice(found);
  });
}

function outgrownSlots(facts: Facts, proxies: readonly ProxyState[]): readonly Finding[] {
  const primary = primaryNode(facts);
  const slots = checkupOf(primary)?.server?.connections;
  if (primary === undefined || slots === undefined) return [];
  const sum = (of: (proxy: ProxyState) => number | undefined): number =>
    proxies.reduce((all, proxy) => all + (of(proxy) ?? 0), 0);
  const pools = sum(({ mostPooled, backends }) => mostPooled ?? backends?.pooled.length);
  const sessions = sum(
    ({ backends }) => new Set([...(backends?.sessions ?? []), ...(backends?.carried ?? [])]).size,
  );
  const own = ownConnections(proxies.length);
  const needed = pools + sessions + own;
  if (needed <= forClients(slots)) return [];
  const needs = { proxies: proxies.length, pools, sessions, own };
  const cure = raiseTo(facts, primary.name, needed + slots.reserved);
  return [ofPools('pools-outgrow-server', [], { ...slots, ...needs, ...cure })];
}

function reservedNames(proxies: readonly ProxyState[]): readonly Finding[] {
  const all = proxies.flatMap(({ shutOut = [] }) => shutOut);
  return groupsOf(all, ({ name, why }) => [name, why]).map(([one]) => describeShutOut(one));
}

const poolsOf = (facts: Facts): PoolRoom['values'] => valueOf(facts.coordination)?.spec?.pools ?? {};

function unappliedPools(facts: Facts, proxies: readonly ProxyState[]): readonly Finding[] {
  if (Object.keys(poolsOf(facts)).length === 0) return [];
  const rules = poolRulesOf(poolsOf(facts));
  return groupsOf(proxies, ({ pools }) => obstacleTo(rules, pools)).flatMap((group) => {
    const [obstacle, hosts] = [obstacleTo(rules, group[0].pools), group.map(({ id }) => id)];
    if (obstacle !== undefined)
      return unprefixed(ofPoolSettings('pools-hindered', hosts, { obstacle, hosts }));
    return group.flatMap(({ id, host, pools }) =>
      pools?.error === undefined
        ? []
        : ofProxy(ofPoolSettings('pools-not-loaded', id, { host, error: foreign(pools.error) })),
    );
  });
}

/** Whether `pgcm config` reaches all PgBouncers. */
export const followsSpec = (facts: Facts): boolean =>
  valueOf(facts.coordination)?.reports.some(({ obeys }) => obeys) === true &&
  proxiesOf(facts).every(({ pools }) => obstacleTo(poolRulesOf(poolsOf(facts)), pools) === undefined);

function differingTemplates(facts: Facts, all: readonly ProxyState[]): readonly Finding[] {
  // While a change is under way, the hosts differ for a moment.
  const mark = poolsMark(poolsOf(facts));
  const proxies = all.filter(({ pools }) => pools?.applied === mark || pools?.lacks.includes('spec'));
  const names = new Set(proxies.flatMap(({ pools }) => pools?.template.map(({ name }) => name) ?? []));
  return [...names].flatMap((name) => {
    const groups = groupsOf(proxies, (proxy) => templateValue(proxy, name)).map(
      (group) => [templateValue(group[0], name), group.map(({ id }) => id)] as const,
    );
    if (groups.length < 2) return [];
    if (name.startsWith('[')) return ofPoolSettings('template-section-differs', [], { name, groups });
    const option = followsSpec(facts) ? NAMES_IN_PGBOUNCER.get(name) : undefined;
    return ofPoolSettings('template-setting-differs', [], { name, groups, option });
  });
}

const templateValue = ({ pools }: ProxyState, name: string): string | undefined =>
  pools?.template.find((one) => one.name === name)?.value;

function saturatedBouncers(proxies: readonly ProxyState[]): readonly Finding[] {
  return proxies.flatMap(({ id, strain }) =>
    (strain?.saturated ?? []).map((endpoint) =>
      ofProxy(ofPoolSettings('bouncer-uses-processor', id, { endpoint })),
    ),
  );
}

/** The command that makes room, or undefined if `pgcm config` cannot. */
export function commandFor(
  facts: Facts,
  enlarge: (room: PoolRoom) => Enlargement | undefined,
): string | undefined {
  const slots = checkupOf(primaryNode(facts))?.server?.connections;
  if (slots === undefined || !followsSpec(facts)) return undefined;
  const hosts = countHosts(proxiesOf(facts), valueOf(facts.seen) ?? []);
  const { changes, maxConnections } = enlarge({ ...slots, hosts, values: poolsOf(facts) }) ?? {};
  if (changes === undefined) return undefined;
  const words = Object.entries(changes).map((one) => one.join('='));
  const restart = maxConnections === undefined ? [] : [`max_connections=${maxConnections}`, '--restart'];
  return ['pgcm config set', ...words, ...restart].join(' ');
}

function limitsOf(facts: Facts, proxy: ProxyState, { database, user }: FullPool): PoolLimits {
  const rules = poolRulesOf(poolsOf(facts));
  const usual = Number(templateValue(proxy, 'default_pool_size') ?? USUAL_POOLS.size);
  return {
    size: rules.role.get(user)?.size ?? rules.database.get(database)?.size ?? usual,
    total: Number(templateValue(proxy, 'max_db_connections') ?? 0),
  };
}

export const commandForPool = (facts: Facts, proxy: ProxyState, pool: FullPool): string | undefined =>
  commandFor(facts, (room) => largerPool(pool, limitsOf(facts, proxy, pool), room));

/** Pools that limit the throughput, although no client waits long. */
export function fullPoolFindings(facts: Facts, proxy: ProxyState): readonly Finding[] {
  const { connections: slots, blockers = [] } = checkupOf(primaryNode(facts))?.server ?? {};
  if (slots === undefined || slots.used >= NEARLY_ALL * forClients(slots)) return [];
  // More connections would only wait for the same locks. A saturated PgBouncer has a queue with any size.
  const locked = blockers
    .flatMap(({ waiters }) => waiters)
    .filter((pid) => proxy.backends?.pooled.includes(pid));
  return (proxy.strain?.full ?? []).flatMap((pool) => {
    const hasOtherCause =
      2 * new Set(locked).size >= pool.servers || proxy.strain?.saturated.includes(pool.endpoint) === true;
    if (hasOtherCause || !isAtLimits(pool, limitsOf(facts, proxy, pool))) return [];
    return ofProxy(
      ofPoolSettings('pool-stays-full', proxy.id, {
        ...pool,
        command: commandForPool(facts, proxy, pool),
      }),
    );
  });
}

import { editDistance } from '../../domain/suggest.js';
import type { ConnectionSlots } from '../../domain/checks/checkup.js';
import type { ProxyState, SeenProxy } from '../../domain/cluster/switchover.js';
import { describeError, hasCode } from '../../domain/errors.js';
import { oneLine } from '../../domain/one-line.js';
import { poolRulesOf, poolsMark } from '../../domain/operations/spec-pools.js';
import type { Spec } from '../../domain/operations/spec.js';
import { some } from '../../domain/problems/findings/phrases.js';
import { describeObstacle, poolRefusal } from '../../domain/problems/findings/pool-settings.js';
import { foreign, type Problem } from '../../domain/problems/problem.js';
import {
  clientConnections,
  connectionsNeeded,
  countHosts,
  roundedUp,
} from '../../domain/routing/pool-room.js';
import { obstacleTo } from '../../domain/routing/pool-state.js';
import type { ProxyRegistry } from '../../domain/stores.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import { sleep } from '../../util/time/deadline.js';
import { becomesPooled, modeChanges } from '../pool-mode/modes.js';

/** What `pgcm config` does before and after it stores a change of the pools. */

export interface PoolSources {
  readonly proxies: Pick<ProxyRegistry, 'list' | 'seen'>;
  /** Those that exist on the primary. */
  readonly names: (signal: AbortSignal) => Promise<Readonly<Record<'database' | 'role', readonly string[]>>>;
  /** Those of the primary. */
  readonly slots: (signal: AbortSignal) => Promise<ConnectionSlots>;
  /** The roles that have been seen with what a pooled client would lose. */
  readonly keepState: (signal: AbortSignal) => Promise<readonly { role: string; database: string }[]>;
  /** One description for each client that is connected over TCP without TLS. Throws if a running host does not answer. */
  readonly plainClients: (signal: AbortSignal) => Promise<readonly string[]>;
}

export interface PoolChange {
  readonly before: Spec;
  readonly after: Spec;
  /** Whether a new max_connections takes effect in the same operation. */
  readonly restarts: boolean;
  /** Whether a pool may be for a database or a role that does not exist. */
  readonly allowsAnyName?: boolean | undefined;
}

export const changesPools = ({ before, after }: PoolChange): boolean =>
  poolsMark(before.pools) !== poolsMark(after.pools);

/** Why the change must not be stored. A change that makes nothing worse always passes. */
export async function whyNotPools(
  change: PoolChange,
  sources: PoolSources,
  signal: AbortSignal,
): Promise<Problem | undefined> {
  const { before, after } = change;
  const hasNewLimit = before.settings['max_connections'] !== after.settings['max_connections'];
  if (!changesPools(change) && (after.pools === undefined || !hasNewLimit)) return undefined;
  const [{ proxies }, seen] = await Promise.all([sources.proxies.list(signal), sources.proxies.seen(signal)]);
  try {
    return (
      (await unknownName(change, () => sources.names(signal))) ??
      hindrance(change, proxies) ??
      (await shortage(change, proxies, seen, () => sources.slots(signal))) ??
      (await lostState(change, proxies, () => sources.keepState(signal))) ??
      (await lockOut(change, () => sources.plainClients(signal)))
    );
  } catch (error) {
    if (signal.aborted) throw error;
    return poolRefusal('pool-change-unchecked', [], { error: foreign(oneLine(describeError(error))) });
  }
}

/** The settings that get a new value. */
const addedBy = ({ before, after }: PoolChange): readonly (readonly [string, string])[] =>
  Object.entries(after.pools ?? {}).filter(([name, value]) => before.pools?.[name] !== value);

const MOST_SUGGESTIONS = 3;

/** After a typo, the real pool would stay as it is. The primary of a cluster that was set up by hand lists no names. */
async function unknownName(
  change: PoolChange,
  ask: () => ReturnType<PoolSources['names']>,
): Promise<Problem | undefined> {
  const rules = poolRulesOf(Object.fromEntries(addedBy(change)));
  if (change.allowsAnyName === true || rules.database.size + rules.role.size === 0) return undefined;
  const existing = await ask().catch((error: unknown) => {
    if (!hasCode(error, 'forbidden', 'unsupported')) throw error;
  });
  if (existing === undefined) return undefined;
  for (const kind of ['database', 'role'] as const) {
    const name = rules[kind].keys().find((one) => !existing[kind].includes(one));
    if (name === undefined) continue;
    const closest = existing[kind]
      .map((one) => ({ one, distance: editDistance(name.toLowerCase(), one.toLowerCase()) }))
      .sort((a, b) => a.distance - b.distance)
      .slice(0, MOST_SUGGESTIONS)
      .map(({ one }) => oneLine(one));
    return poolRefusal('pool-change-lacks-name', [], { kind, name, closest });
  }
  return undefined;
}

function hindrance(change: PoolChange, proxies: readonly ProxyState[]): Problem | undefined {
  const added = addedBy(change);
  if (added.length === 0) return undefined;
  // Each setting of a role or a database depends on the general mode.
  const [after, only] = [poolRulesOf(change.after.pools), poolRulesOf(Object.fromEntries(added))];
  const rules = only.mode === undefined ? { ...only, mode: after.mode } : { ...after, tls: only.tls };
  const [obstacle] = proxies.flatMap(({ pools }) => obstacleTo(rules, pools) ?? []);
  const hosts = proxies.flatMap(({ id, pools }) => (obstacleTo(rules, pools) === obstacle ? id : []));
  return obstacle && poolRefusal('pool-change-hindered', hosts, { obstacle, hosts });
}

async function shortage(
  { before, after, restarts }: PoolChange,
  proxies: readonly ProxyState[],
  seen: readonly SeenProxy[],
  askSlots: () => Promise<ConnectionSlots>,
): Promise<Problem | undefined> {
  const [hosts, rules] = [countHosts(proxies, seen), poolRulesOf(after.pools)];
  const needed = connectionsNeeded(rules, hosts);
  const hasGrown = needed > connectionsNeeded(poolRulesOf(before.pools), hosts);
  const wanted = Number(after.settings['max_connections']) || undefined;
  if (!hasGrown && (wanted === undefined || String(wanted) === before.settings['max_connections']))
    return undefined;
  const { total: present, reserved } = await askSlots();
  const total = restarts ? (wanted ?? present) : Math.min(wanted ?? present, present);
  if (needed <= total - reserved || (!hasGrown && total >= present)) return undefined;
  return poolRefusal('pool-change-too-large', [], {
    ...{ hosts: hosts.all, needed, total, reserved },
    ...clientConnections(rules, hosts),
    advised: roundedUp(needed + reserved, 50),
  });
}

async function lostState(
  change: PoolChange,
  proxies: readonly ProxyState[],
  ask: () => ReturnType<PoolSources['keepState']>,
): Promise<Problem | undefined> {
  if (modeChanges(change, proxies).toPooling.length === 0) return undefined;
  const losers = (await ask()).filter(({ database }) => becomesPooled(change, proxies, database));
  const roles = [...new Set(losers.map(({ role, database }) => oneLine(`${role} in ${database}`)))];
  return roles.length === 0 ? undefined : poolRefusal('pool-change-drops-state', [], { roles });
}

async function lockOut(
  { before, after }: PoolChange,
  ask: () => Promise<readonly string[]>,
): Promise<Problem | undefined> {
  const demandsTls = ({ pools }: Spec): boolean => poolRulesOf(pools).tls === 'require';
  const clients = demandsTls(after) && !demandsTls(before) ? await ask() : [];
  if (clients.length === 0) return undefined;
  return poolRefusal('pool-change-locks-out', [], { clients: [...new Set(clients)], count: clients.length });
}

const INTERVAL: Milliseconds = 250;

/** An earlier error may concern earlier values. */
const ERRORS_COUNT_AFTER: Milliseconds = 12_000;

/** A pause or a hold delays the change, and ends before this. */
const LONGEST_WAIT: Milliseconds = 90_000;

export interface PoolReport {
  readonly applied: readonly string[];
  readonly down: readonly string[];
  readonly failed: readonly { readonly host: string; readonly why: string }[];
}

/** Waits until each running proxy has verified that its PgBouncers use the pools of this spec, or says why they do not. */
export async function untilPoolsApplied(
  spec: Spec,
  registry: PoolSources['proxies'],
  signal: AbortSignal,
): Promise<PoolReport> {
  const [mark, rules, began] = [poolsMark(spec.pools), poolRulesOf(spec.pools), monotonic()];
  const failureOf = ({ pools }: ProxyState): string | undefined => {
    const [obstacle, waited] = [obstacleTo(rules, pools), monotonic() - began];
    if (obstacle !== undefined) return describeObstacle(obstacle);
    if (pools?.applied === mark) return undefined;
    if (waited >= ERRORS_COUNT_AFTER && pools?.error !== undefined) return pools.error;
    return waited >= LONGEST_WAIT ? 'pgcm proxy has not confirmed them' : undefined;
  };
  for (;;) {
    const { proxies } = await registry.list(signal);
    const failed = proxies.flatMap((one) => {
      const why = failureOf(one);
      return why === undefined ? [] : { host: one.id, why };
    });
    const applied = proxies.flatMap(({ id, pools }) =>
      pools?.applied === mark && !failed.some(({ host }) => host === id) ? id : [],
    );
    if (applied.length + failed.length === proxies.length) {
      const down = (await registry.seen(signal)).flatMap(({ id }) =>
        proxies.some((one) => one.id === id) ? [] : id,
      );
      return { applied, down, failed };
    }
    await sleep(INTERVAL, signal);
    signal.throwIfAborted();
  }
}

export function poolReportLines({ applied, down, failed }: PoolReport): readonly string[] {
  return [
    ...(applied.length > 0 ? [`PgBouncer uses the pool settings on ${some(applied)}.`] : []),
    ...(down.length > 0 ? [`pgcm proxy is down on ${some(down)}. It applies them when it returns.`] : []),
    ...failed.map(({ host, why }) => `Not in effect on ${host}: ${why}.`),
    ...(failed.length > 0 ? ['They stay stored, and each proxy keeps trying. See: pgcm status'] : []),
  ];
}

import type { LockBlocker } from '../domain/checks/checkup.js';
import type { Finding } from '../domain/checks/finding.js';
import { ofProxy } from '../domain/problems/findings/phrases.js';
import { ofPools } from '../domain/problems/findings/pools.js';
import type { OpenTransaction } from '../domain/checks/inspection.js';
import type { ProxyState } from '../domain/cluster/switchover.js';
import { LONG_WAIT, type PoolQueue } from '../domain/routing/pool-waits.js';
import type { Milliseconds } from '../domain/time.js';
import { checkupOf, primaryNode, valueOf, proxiesOf, type Facts } from './observe.js';
import { commandForPool, fullPoolFindings } from './findings/pools.js';
import { proxiedPids } from './findings/endpoints.js';

/** A younger transaction is ordinary work. Ending it would not help. */
const OLD: Milliseconds = LONG_WAIT / 2;

type On<T> = T & { readonly member: string };

/** Clients that have waited long for a pool, and what occupies its connections. */
export function poolWaitFindings(facts: Facts): readonly Finding[] {
  return proxiesOf(facts).flatMap((proxy) => {
    const long = (proxy.slowQueues ?? []).flatMap((queue) => {
      const { servers, longestWait } = queue;
      const occupants = occupantsOf(queue, proxy, facts);
      const blocker = oldestBlocker(occupants, facts);
      // Clients with a short timeout never wait long, even if their pool stands still.
      const isStuck = ({ age, pid }: OpenTransaction): boolean =>
        age >= LONG_WAIT || blocker?.waiters.includes(pid) === true;
      if (longestWait < LONG_WAIT && occupants.filter(isStuck).length < Math.max(1, servers)) return [];
      const waiting = { ...queue, host: proxy.host };
      const oldest = occupants.find(({ age }) => age >= OLD);
      if (blocker)
        return ofProxy(ofPools(`pool-locked-by-${blocker.kind}`, proxy.id, { ...waiting, blocker }));
      if (oldest) return ofProxy(ofPools('pool-occupied', proxy.id, { ...waiting, blocker: oldest }));
      const full = proxy.strain?.full.find(({ endpoint }) => endpoint === queue.endpoint);
      const command = full && commandForPool(facts, proxy, full);
      return ofProxy(ofPools('pool-exhausted', proxy.id, { ...waiting, ...(command && { command }) }));
    });
    return long.length > 0 ? long : fullPoolFindings(facts, proxy);
  });
}

/** The transactions that use the connections for which these clients wait, the oldest first. */
function occupantsOf(queue: PoolQueue, proxy: ProxyState, facts: Facts): readonly On<OpenTransaction>[] {
  // A session never waits for another one.
  if (queue.endpoint === 'session') return [];
  const primary = primaryNode(facts)?.name;
  const all = facts.nodes
    .flatMap((node) =>
      (valueOf(node.inspection)?.postgres?.transactions ?? []).map((one) => ({ ...one, member: node.name })),
    )
    .sort(byAge);
  const isOfPool = ({ user, database }: OpenTransaction): boolean =>
    user === queue.user && database === queue.database;
  if (queue.endpoint === 'pooled') {
    const ofHost = all.filter(({ pid }) => proxy.backends?.pooled.includes(pid));
    // The pools of a host share a limit, and PgBouncer may have other names than PostgreSQL.
    return firstFilled(ofHost.filter(isOfPool), ofHost);
  }
  // No proxy reports the backends of its readers. They are on the primary only as a fallback.
  const writers = proxiedPids(proxiesOf(facts));
  const readers = queue.servers === 0 ? [] : all.filter(({ address }) => address !== '');
  const onStandbys = readers.filter(({ member, user }) => member !== primary && user === queue.user);
  return firstFilled(
    onStandbys.filter(isOfPool),
    onStandbys,
    readers.filter((one) => isOfPool(one) && !writers.has(one.pid)),
  );
}

const firstFilled = <T>(...lists: readonly (readonly T[])[]): readonly T[] =>
  lists.find(({ length }) => length > 0) ?? [];

const byAge = (one: OpenTransaction, other: OpenTransaction): number => other.age - one.age;

function oldestBlocker(
  occupants: readonly On<OpenTransaction>[],
  { nodes }: Facts,
): On<LockBlocker> | undefined {
  return nodes
    .flatMap((node) =>
      (checkupOf(node)?.server?.blockers ?? []).map((one) => ({ ...one, member: node.name })),
    )
    .sort(byAge)
    .find(
      ({ kind, age, member, waiters }) =>
        (age >= OLD || kind === 'session') &&
        occupants.some((one) => one.member === member && waiters.includes(one.pid)),
    );
}

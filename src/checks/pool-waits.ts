import type { LockBlocker } from '../domain/checks/checkup.js';
import { finding, type Finding } from '../domain/checks/finding.js';
import type { OpenTransaction } from '../domain/checks/inspection.js';
import { describeBackend } from '../domain/checks/open-transaction.js';
import { literal } from '../domain/checks/sql-literal.js';
import type { ProxyState } from '../domain/cluster/switchover.js';
import { LONG_WAIT, type PoolQueue } from '../domain/routing/pool-waits.js';
import { formatWholeSeconds } from '../domain/spans.js';
import type { Milliseconds } from '../domain/time.js';
import { describeTransaction } from './findings/transactions.js';
import type { NodeFacts } from './node-facts.js';
import { checkupOf, primaryNode, valueOf, type Facts } from './observe.js';

/** A younger transaction is ordinary work. Ending it would not help. */
const OLD: Milliseconds = LONG_WAIT / 2;

type On<T> = T & { readonly node: NodeFacts };

type Explanation = readonly [cause: string, wayOut: string];

/** Clients that have waited long for a pool, and what occupies its connections. */
export function poolWaitFindings(facts: Facts): readonly Finding[] {
  return (valueOf(facts.proxies)?.proxies ?? []).flatMap((proxy) =>
    (proxy.slowQueues ?? []).flatMap((queue) => {
      const { endpoint, user, database, clientsWaiting, servers, longestWait } = queue;
      const occupants = occupantsOf(queue, proxy, facts);
      const blocker = oldestBlocker(occupants, facts);
      // Clients with a short timeout never wait long, even if their pool stands still.
      const isStuck = ({ age, pid }: OpenTransaction): boolean =>
        age >= LONG_WAIT || blocker?.waiters.includes(pid) === true;
      if (longestWait < LONG_WAIT && occupants.filter(isStuck).length < Math.max(1, servers)) return [];
      const [cause, wayOut] = blocker ? byLock(blocker) : withoutLock(queue, proxy, occupants);
      const who = clientsWaiting === 1 ? '1 client has' : `${clientsWaiting} clients have`;
      const text = `${who} waited up to ${formatWholeSeconds(longestWait)} at the ${endpoint} endpoint (role ${user}, database ${database}). ${cause}`;
      return [finding('clients-wait', `proxy ${proxy.id}`, text, wayOut)];
    }),
  );
}

/** The transactions that use the connections for which these clients wait, the oldest first. */
function occupantsOf(queue: PoolQueue, proxy: ProxyState, facts: Facts): readonly On<OpenTransaction>[] {
  // A session never waits for another one.
  if (queue.endpoint === 'session') return [];
  const primary = primaryNode(facts);
  const all = facts.nodes
    .flatMap((node) =>
      (valueOf(node.inspection)?.postgres?.transactions ?? []).map((one) => ({ ...one, node })),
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
  const writers = new Set(
    valueOf(facts.proxies)?.proxies.flatMap(({ backends }) =>
      backends ? [...backends.pooled, ...backends.sessions] : [],
    ),
  );
  const readers = queue.servers === 0 ? [] : all.filter(({ address }) => address !== '');
  const onStandbys = readers.filter(({ node, user }) => node !== primary && user === queue.user);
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
    .flatMap((node) => (checkupOf(node)?.server?.blockers ?? []).map((one) => ({ ...one, node })))
    .sort(byAge)
    .find(
      ({ kind, age, node, waiters }) =>
        (age >= OLD || kind === 'session') &&
        occupants.some((one) => one.node === node && waiters.includes(one.pid)),
    );
}

function byLock(blocker: On<LockBlocker>): Explanation {
  const { kind, gid, user, database, age, waiters, node } = blocker;
  const blocks = `It blocks ${waiters.length} statement(s)`;
  switch (kind) {
    case 'transaction':
      return [`On ${node.name}, ${describeTransaction(blocker)}. ${blocks}`, toEnd(blocker)];
    case 'session':
      return [
        `On ${node.name}, ${describeBackend(blocker)} holds a lock outside a transaction. ${blocks}`,
        toEnd(blocker),
      ];
    case 'prepared':
      return [
        `On ${node.name}, the user ${user} prepared the transaction ${literal(gid)} ${formatWholeSeconds(age)} ago. ${blocks}`,
        `unless its transaction manager will commit it, run in the database ${database} on ${node.name}: ROLLBACK PREPARED ${literal(gid)}`,
      ];
    case 'replay':
      return [
        `On ${node.name}, the replay holds a lock for a transaction of the primary. ${blocks}`,
        `to find that transaction, run on the primary: SELECT pid FROM pg_locks WHERE mode = 'AccessExclusiveLock' AND granted`,
      ];
  }
}

function withoutLock(
  { servers }: PoolQueue,
  { host }: ProxyState,
  [oldest]: readonly On<OpenTransaction>[],
): Explanation {
  const state =
    servers === 0
      ? 'Their pool gets no connection to PostgreSQL'
      : `All ${servers} connection(s) of their pool are in use`;
  const seeLog = `see the log of PgBouncer on ${host}`;
  if (oldest === undefined || oldest.age < OLD)
    return [
      state,
      servers === 0
        ? seeLog
        : 'see pg_stat_activity; if PostgreSQL can take more, enlarge the pool as docs/connect.md describes',
    ];
  const cause = `On ${oldest.node.name}, ${describeTransaction(oldest)}. ${state}`;
  return [
    cause,
    servers === 0 ? `other pools may have reached the host's limit; if not, ${seeLog}` : toEnd(oldest),
  ];
}

const toEnd = ({ pid, node }: On<OpenTransaction>): string =>
  `to end it, run on ${node.name}: SELECT pg_terminate_backend(${pid})`;

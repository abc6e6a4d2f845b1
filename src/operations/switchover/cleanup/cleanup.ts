import { describeError, hasCode, PgcmError } from '../../../domain/errors.js';
import type { Mandate } from '../../../domain/cluster/mandate.js';
import type { HeldLock } from '../../../domain/stores.js';
import type { Milliseconds } from '../../../domain/time.js';
import { leftovers } from '../../../checks/findings/all.js';
import {
  movesOf,
  observe,
  pausedProxies,
  silentInEtcd,
  silentNodes,
  valueOf,
  type Facts,
} from '../../../checks/observe.js';
import { monotonic } from '../../../util/time/clock.js';
import { runUntil, runWithDeadline, sleep } from '../../../util/time/deadline.js';
import { forgetProxy, releaseNodes, releaseProxies, removeMove } from './removals.js';
import type { CleanupLine, CleanupContext } from './context.js';
import { describeHolder } from '../../../domain/problems/switchover/cluster.js';

/** How long to wait for nodes and proxies to report their new state after the clean-up. */
const VERIFY_TIMEOUT: Milliseconds = 3_000;
const VERIFY_INTERVAL: Milliseconds = 200;

const UNLOCK_TIMEOUT: Milliseconds = 5_000;

/**
 * The time limit for finding out whether the lock holder is alive. A holder is alive if it still renews its etcd lease.
 * The check waits for a renewal for up to half of the lease's TTL. If the holder is pgsql-cluster-manager (the
 * predecessor of pgcm), this wait can take 30 s, so the limit must be longer.
 */
const LIVENESS_TIMEOUT: Milliseconds = 45_000;

/**
 * Removes what dead runs of `pgcm failover` have left behind: locks, pauses, and requests to move the primary. A run
 * can cancel only its own request, and only while it holds the failover lock. So for each dead run, pgcm takes the lock
 * under that run's id, and cleans up on its behalf.
 *
 * A frozen process also counts as dead, because it does not renew its etcd lease. If that process wakes up, it has lost
 * the lock and can do no harm.
 *
 * @returns what could not be removed; empty if everything was removed
 * @throws PgcmError `refused` if a failover is running. In that case, the clean-up stops and changes nothing more.
 */
export async function runCleanup(context: CleanupContext, signal: AbortSignal): Promise<readonly string[]> {
  const left: string[] = [];
  const say = (line: CleanupLine): void => {
    if (line.kind === 'left') left.push(line.text);
    context.say(line);
  };
  const own: CleanupContext = { ...context, say };
  const dead = await removeDeadLocks(own, signal);
  const facts = await look(own, signal);
  for (const text of unknownIn(facts)) say({ kind: 'left', text });
  const [first = context.self.id, ...others] = new Set([...runsIn(facts), ...dead]);
  await cleanUpAfter(own, first, facts, signal, [({ mandate }) => releaseNodes(own, mandate, signal)]);
  for (const run of others) await cleanUpAfter(own, run, facts, signal);
  await forgetProxy(own, signal);
  if (left.length === 0) await verify(own, signal);
  return left;
}

function look({ apis, proxies, requests, options }: CleanupContext, signal: AbortSignal): Promise<Facts> {
  const timeout = options.inspectTimeout;
  return observe({ apis, proxies, requests }, { etcd: timeout, inspection: timeout }, signal);
}

function unknownIn(facts: Facts): readonly string[] {
  const problems = facts.nodes.flatMap(({ inspection }) => valueOf(inspection)?.problems ?? []);
  const why = [...silentNodes(facts), ...problems].join('; ');
  return [
    ...silentInEtcd(facts, ['request', 'proxies']),
    ...(valueOf(facts.proxies)?.problems ?? []),
    ...(movesOf(facts) === undefined
      ? [`no node could tell whether the cluster manager still has a request to move the primary: ${why}`]
      : []),
  ];
}

/**
 * The ids of all runs that have left behind a pause or a request to move the primary. Runs that keep clients waiting
 * come first.
 */
function runsIn(facts: Facts): readonly string[] {
  const request = valueOf(facts.request);
  const paused = pausedProxies(facts).map(({ run }) => run);
  return [...(request === undefined ? [] : [request.id]), ...paused, ...(movesOf(facts) ?? [])];
}

/**
 * Removes the failover lock if its holder is dead. The lock may then pass to another dead run that was queued for it.
 * So this function repeats the removal until nobody holds the lock.
 * @returns the ids that the dead runs had stored in the lock. Not every lock contains an id.
 * @throws PgcmError `refused` if a lock holder is alive
 */
async function removeDeadLocks(
  { view, say }: CleanupContext,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const ids: string[] = [];
  for (;;) {
    const found = await view.owner(signal);
    if (found === undefined) return ids;
    const holder = describeHolder(found);
    const what = `finding out whether ${holder} is alive`;
    const outcome = await runWithDeadline(what, LIVENESS_TIMEOUT, signal, (on) => view.removeDead(found, on));
    if (outcome === 'alive') {
      throw new PgcmError(
        'refused',
        `${holder} is running and holds the failover lock, so pgcm cleanup changes nothing now; ${WAIT_ADVICE}`,
      );
    }
    if (found.holder !== undefined) ids.push(found.holder.id);
    const how =
      outcome === 'removed'
        ? 'removed, because this failover is dead'
        : 'the failover has ended in the meantime';
    say({ kind: 'done', text: `the failover lock of ${holder}: ${how}` });
  }
}

const WAIT_ADVICE = 'wait until that failover ends, because it cleans up by itself';

interface Authority {
  readonly held: HeldLock;
  readonly mandate: Mandate;
}

/**
 * Cleans up after one dead run, and holds the failover lock under the id of that run meanwhile. First removes the run's
 * request to move the primary, if there is one. Then resumes the paused clients. If the request cannot be removed, the
 * clients stay paused, because the primary may be about to stop.
 */
async function cleanUpAfter(
  context: CleanupContext,
  run: string,
  facts: Facts,
  signal: AbortSignal,
  more: readonly ((authority: Authority) => Promise<void>)[] = [],
): Promise<void> {
  const held = await acquire(context, run, signal);
  const authority = { held, mandate: { switchover: run, lockRevision: held.revision } };
  const releases = [...more, () => releaseProxies(context, run, facts, held, signal)];
  // removeMove throws only if the signal is aborted. Catch that error, so that the lock is still released below.
  const isRemoved = await removeMove(context, authority.mandate, facts, signal).catch(() => false);
  const outcomes = isRemoved ? await Promise.allSettled(releases.map((part) => part(authority))) : [];
  for (const outcome of outcomes) {
    if (outcome.status === 'fulfilled' || signal.aborted) continue;
    context.say({
      kind: 'left',
      text: `could not remove everything that switchover ${run} left: ${describeError(outcome.reason)}`,
    });
  }
  await release(context, held);
  signal.throwIfAborted();
}

async function acquire(
  { lock, self, options }: CleanupContext,
  run: string,
  signal: AbortSignal,
): Promise<HeldLock> {
  try {
    return await runUntil('waiting for the failover lock', options.lockTimeout, signal, (on) =>
      lock.acquire({ ...self, id: run }, on),
    );
  } catch (cause) {
    signal.throwIfAborted();
    if (!hasCode(cause, 'lock-held')) throw cause;
    throw new PgcmError(
      'refused',
      `a new failover has begun, and holds the lock for longer than lock-timeout: ${WAIT_ADVICE}`,
      { cause },
    );
  }
}

/** Releases the lock even after Ctrl-C. Otherwise the lock would stay until its lease expires. */
async function release({ say }: CleanupContext, held: HeldLock): Promise<void> {
  try {
    const never = new AbortController().signal;
    await runWithDeadline('releasing the failover lock', UNLOCK_TIMEOUT, never, (on) => held.release(on));
  } catch (error) {
    say({
      kind: 'left',
      text: `could not release the failover lock of this clean-up; the lock expires in about 10 s: ${describeError(error)}`,
    });
  }
}

/** Checks that everything was really removed. */
async function verify(context: CleanupContext, signal: AbortSignal): Promise<void> {
  const startedAt = monotonic();
  let remaining: readonly string[];
  do {
    const facts = await look(context, signal);
    remaining = [...unknownIn(facts), ...leftovers(facts, () => true).map(({ text }) => text)];
    if (remaining.length === 0) return;
  } while (monotonic() - startedAt < VERIFY_TIMEOUT && (await sleep(VERIFY_INTERVAL, signal)) === 'elapsed');
  signal.throwIfAborted();
  for (const text of remaining) context.say({ kind: 'left', text });
}

import type { SwitchoverReport } from '../../src/domain/cluster/switchover.js';
import { runSwitchover } from '../../src/operations/switchover/switchover.js';
import type { FakeCluster } from './switchover.js';

export const never = new AbortController().signal;

export const sigint = { name: 'SIGINT', status: 130 };

export function run(
  cluster: FakeCluster,
  context = cluster.context(),
  signal = never,
): Promise<SwitchoverReport> {
  return runSwitchover(context, { signal, of: () => sigint });
}

/** Returns what a switchover has left behind: paused PgBouncers, its request to move the primary, and its lock. */
export function leftovers(cluster: FakeCluster): unknown {
  return { paused: [...cluster.paused], constraint: cluster.constraint, locked: cluster.locked };
}

export const nothing = { paused: [], constraint: false, locked: false };

/**
 * Returns the kinds of actions that the switchover took, in order. Consecutive actions of the same kind are merged:
 * `pause pg01` and `pause pg02` become one `pause`. The read-only calls `probe` and `inspect` are left out.
 */
export function order(cluster: FakeCluster): readonly string[] {
  const kinds = cluster.deeds
    .map((deed) => deed.split(' ')[0] ?? '')
    .filter((kind) => kind !== 'probe' && kind !== 'inspect');
  return kinds.filter((kind, index) => kind !== kinds[index - 1]);
}

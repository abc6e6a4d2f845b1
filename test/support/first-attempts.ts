import type { ClusterHint, ClusterManager, ViewAttempt } from '../../src/domain/cluster/cluster.js';

const hints: readonly ClusterHint[] = [
  'promotion-expected',
  'move-expected',
  'outdated',
  'clients-wait',
  'publishing-failed',
  'published',
];

/**
 * Returns the results of the first `count` attempts to read the cluster state. Each result is a state or an error.
 * A hint adjusts how often pgcm polls the cluster manager. To test that no hint stops the polling, this function sends
 * every kind of hint once before it waits for the results.
 */
export async function firstAttempts(
  manager: Pick<ClusterManager, 'follow'> & Partial<Pick<ClusterManager, 'hint'>>,
  count: number,
): Promise<readonly ViewAttempt[]> {
  const attempts: ViewAttempt[] = [];
  const enough = new AbortController();
  const following = manager.follow((attempt) => {
    attempts.push(attempt);
    if (attempts.length >= count) enough.abort();
  }, enough.signal);
  for (const hint of hints) manager.hint?.(hint);
  await following;
  return attempts.slice(0, count);
}

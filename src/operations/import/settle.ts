import type { ImportStore } from '../../domain/operations/import-store.js';
import { admit, endEarlierSessions } from './connect-rights.js';
import { OWN, reversed, type ImportServers } from './servers.js';
import { isSubscribed, unpublish, unsubscribe } from './stream.js';
import { flowsOf, namesIn } from './task.js';

/**
 * Makes both servers agree with the side that etcd names. This completes a switch after its commit, and undoes one
 * before it. The other side needs no closing: it was closed before the commit, or has not been opened.
 */
export async function settle(servers: ImportServers, store: ImportStore, signal: AbortSignal): Promise<void> {
  // After this write, a commit whose answer was lost can no longer arrive.
  const { state } = await store.change({}, signal);
  const { source, cluster } = servers;
  const [active, passive] = state.side === 'source' ? [source, cluster] : [cluster, source];
  await endEarlierSessions(active, namesIn(state), signal);
  if (state.pausedFor !== '') {
    await Promise.all(state.databases.map((database) => admit(active, database)));
    await store.change({ pausedFor: '' }, signal);
  }
  await endEarlierSessions(passive, namesIn(state), signal);
  for (const flow of flowsOf(servers, state)) {
    // The other direction ends first. Otherwise a change would go round in a circle.
    if (state.stage === 'ready') {
      await unsubscribe(reversed(flow));
      await unpublish(reversed(flow), signal);
    }
    if (await isSubscribed(flow)) await passive.rows(flow.database, `ALTER SUBSCRIPTION ${OWN} ENABLE`);
    else await unpublish(flow, signal);
  }
  await store.change({ isSettled: true, trouble: '' }, signal);
}

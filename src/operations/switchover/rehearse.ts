import { proxyPace } from '../../domain/checks/rehearsal.js';
import type { ProxyListing } from '../../domain/stores.js';
import type { PauseRequest } from '../../domain/cluster/switchover.js';
import type { Milliseconds } from '../../domain/time.js';
import { isOnLostHost } from '../../checks/findings/absent.js';
import { valueOf } from '../../checks/observe.js';
import { runUntil } from '../../util/time/deadline.js';
import { attemptOf, openWatches, type SwitchoverContext } from './context.js';
import { retryRequest } from './nodes.js';
import { spanOf } from '../../util/time/limits.js';

/** A proxy may have to end a regular round first, and tries a silent member twice in each. */
const ANSWER_LIMIT: Milliseconds = 12_000;

export function proxiesLimit({ facts, options }: SwitchoverContext): Milliseconds {
  const proxies = (facts && valueOf(facts.proxies))?.proxies.length ?? 0;
  return spanOf(options.etcdTimeout) + ANSWER_LIMIT + proxyPace(proxies).asked;
}

/**
 * Has every proxy rehearse now, and waits for the results. Needs the lock.
 * @returns the proxies that have not answered. Their last regular results stand.
 */
export async function rehearseAtProxies(
  context: SwitchoverContext,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const { facts, held, holder, options, move, requests } = context;
  const proxies = (facts && valueOf(facts.proxies))?.proxies ?? [];
  const asked = proxies.filter(
    (proxy) => proxy.rehearsal !== undefined && facts && !isOnLostHost(proxy, facts),
  );
  if (held === undefined || asked.length === 0) return [];
  const isAfter = move.kind === 'done';
  const request: PauseRequest = {
    id: holder.id,
    next: undefined,
    duration: options.pauseExpiry,
    timeout: spanOf(options.pauseTimeout),
    ...(isAfter
      ? { phase: 'release', release: move.route.revision, attempt: attemptOf(context) }
      : { phase: 'abort', release: undefined, attempt: 0 }),
    rehearsal: `${holder.id}-${isAfter ? 'after' : 'before'}`,
  };
  let missing = asked.map(({ id }) => id);
  const look = ({ proxies: now }: ProxyListing): true | undefined => {
    const open = new Set(
      now.flatMap(({ id, rehearsal }) => (rehearsal?.answers === request.rehearsal ? [] : id)),
    );
    missing = missing.filter((id) => open.has(id));
    return missing.length === 0 || undefined;
  };
  const watched = openWatches(context);
  await runUntil('waiting for the proxies', proxiesLimit(context), signal, async (on, late) => {
    await retryRequest(on, () => requests.write(request, held, on));
    await watched.proxies.until(look, on).catch((error: unknown) => {
      if (!late()) throw error;
    });
  });
  return missing;
}

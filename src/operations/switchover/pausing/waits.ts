import type { ProxyListing } from '../../../domain/stores.js';
import type { Milliseconds } from '../../../domain/time.js';
import { runWithDeadline } from '../../../util/time/deadline.js';
import { attemptOf, type SwitchoverContext } from '../context.js';

/** A proxy knows the waits only when its paused clients have been served. That takes a moment after the RESUME. */
const TIMEOUT: Milliseconds = 2_000;

/**
 * The longest wait of a client in any attempt to pause. Undefined unless the waits behind every PgBouncer are known.
 * Nodes without a proxy do not report them.
 */
export async function longestWait(context: SwitchoverContext): Promise<Milliseconds | undefined> {
  const { watched, pausing, holder } = context;
  if (watched === undefined || pausing === undefined) return undefined;
  if (pausing.byRpc.length > 0 || pausing.proxies.size === 0) return undefined;
  const longestIn = ({ proxies }: ProxyListing): Milliseconds | 'unknown' | undefined => {
    const states = proxies.filter(({ id }) => pausing.proxies.has(id));
    if (states.length < pausing.proxies.size) return 'unknown';
    const known = states.flatMap(({ waits }) =>
      waits?.request === holder.id && waits.attempt === attemptOf(context) ? [waits.longest] : [],
    );
    return known.length === states.length ? Math.max(...known) : undefined;
  };
  const longest = await runWithDeadline('reading the waits', TIMEOUT, new AbortController().signal, (on) =>
    watched.proxies.until(longestIn, on),
  ).catch(() => 'unknown' as const);
  return longest === 'unknown' ? undefined : longest;
}

import { proxyPace } from '../../domain/checks/rehearsal.js';
import type { ProxyListing } from '../../domain/stores.js';
import type { Milliseconds } from '../../domain/time.js';
import { livingProxies } from '../../checks/findings/proxies.js';
import { proxiesOf } from '../../checks/observe.js';
import { runUntil } from '../../util/time/deadline.js';
import { openWatches, type SwitchoverContext } from './context.js';
import { askProxies } from './nodes.js';
import { spanOf } from '../../util/time/limits.js';

/** A proxy may have to end a regular round first, and tries a silent member twice in each. */
const ANSWER_LIMIT: Milliseconds = 12_000;

export function proxiesLimit({ facts, options }: SwitchoverContext): Milliseconds {
  return spanOf(options.etcdTimeout) + ANSWER_LIMIT + proxyPace(proxiesOf(facts).length).asked;
}

/**
 * Has every proxy rehearse now, and waits for the results. Needs the lock.
 * @returns the proxies that have not answered. Their last regular results stand.
 */
export async function rehearseAtProxies(
  context: SwitchoverContext,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const { facts, held, holder, move } = context;
  const asked = facts ? livingProxies(facts).filter(({ rehearsal }) => rehearsal !== undefined) : [];
  if (held === undefined || asked.length === 0) return [];
  const target = context.plan?.targetAddress;
  const request =
    move.kind === 'done'
      ? ({ phase: 'release', release: move.route.revision, rehearsal: `${holder.id}-after` } as const)
      : ({
          phase: 'abort',
          attempt: 0,
          rehearsal: `${holder.id}-before`,
          ...(target && { target }),
        } as const);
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
    await askProxies(context, request, on);
    await watched.proxies.until(look, on).catch((error: unknown) => {
      if (!late()) throw error;
    });
  });
  return missing;
}

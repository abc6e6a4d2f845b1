import { withTallies } from '../../../checks/relay/findings.js';
import type { ProxyListing } from '../../../domain/stores.js';
import type { Milliseconds } from '../../../domain/time.js';
import { runWithDeadline } from '../../../util/time/deadline.js';
import type { SwitchoverContext } from '../context.js';

/** The relays carry idle sessions in the background, and have usually finished long before the last step. */
const TIMEOUT: Milliseconds = 2_000;

/** Adds to the findings what the relays have done. Without the figures of all, the general notice stays. */
export async function noteCarriedSessions(context: SwitchoverContext): Promise<void> {
  const { watched, pausing, holder, move } = context;
  if (watched === undefined || pausing === undefined || move.kind !== 'done') return;
  const talliesIn = ({ proxies }: ProxyListing): Parameters<typeof withTallies>[1] | undefined => {
    const relays = proxies.filter(({ id, relay }) => pausing.proxies.has(id) && relay?.error === '');
    const known = relays.flatMap(({ id, relay }) =>
      relay?.move?.request === holder.id ? [[id, relay.move] as const] : [],
    );
    return known.length === relays.length ? known : undefined;
  };
  const tallies = await runWithDeadline(
    'counting the sessions',
    TIMEOUT,
    new AbortController().signal,
    (on) => watched.proxies.until(talliesIn, on),
  ).catch(() => undefined);
  if (tallies !== undefined) context.findings = withTallies(context.findings, tallies, 'after');
}

/**
 * A backend exits the more slowly, the more pages of shared_buffers it has touched, and a shutdown waits for all of
 * them. So on a cluster in use, a short pause first closes the pooled connections. They exit while clients work again.
 * PgBouncer's own ways to replace connections have no packet rule, and fail the clients of a role at its limit.
 * Sessions and direct connections stay, and --force skips all this. A proxy that cannot pause or resume ends the switchover.
 */
import type { MappedBuffers } from '../../../domain/cluster/preparation.js';
import { describeError, hasCode } from '../../../domain/errors.js';
import { events } from '../../../domain/events.js';
import type { Milliseconds } from '../../../domain/time.js';
import { until } from '../../../util/time/until.js';
import { openWatches, planOf, type SwitchoverContext } from '../context.js';
import { apiOf } from '../nodes.js';

/** For all backends together. With less, their exits take about as long as the short pause. */
const WORTHWHILE = 4 * 2 ** 30;

const EXIT_LIMIT: Milliseconds = 60_000;
const ANSWER_LIMIT: Milliseconds = 5_000;

/**
 * Replaces the pooled connections to the primary, if that shortens its shutdown.
 * @param pauseBriefly pauses all clients, and resumes them
 * @returns whether it has done so
 */
export async function renewConnections(
  context: SwitchoverContext,
  pauseBriefly: () => Promise<void>,
  signal: AbortSignal,
): Promise<boolean> {
  const { proxies } = await openWatches(context).proxies.first(context.options.etcdTimeout, signal);
  const pids = proxies.flatMap(({ backends }) => backends?.pooled ?? []);
  if (pids.length === 0) return false;
  const { bytes } = await measure(context, pids, signal);
  if (bytes < WORTHWHILE) return false;
  context.log.info(
    events.connectionsRenewal,
    { node: planOf(context).primary, touched_mb: Math.round(bytes / 2 ** 20) },
    'the pooled connections have touched many buffers, and would slow the shutdown. A short pause replaces them first',
  );
  await pauseBriefly();
  // A connection in a long transaction stays, so only the exits count. The first look gives them time to begin.
  let looks = 0;
  const haveExited = async (): Promise<boolean> =>
    (looks += 1) > 1 && (await measure(context, pids, signal)).exiting === 0;
  await until(
    haveExited,
    { what: 'replacing the pooled connections', every: 100, limit: EXIT_LIMIT },
    signal,
  );
  return true;
}

/** This only saves time, so a failure counts as nothing to do. */
async function measure(
  context: SwitchoverContext,
  pids: readonly number[],
  signal: AbortSignal,
): Promise<MappedBuffers> {
  const { primary: node } = planOf(context);
  const nothing = { bytes: 0, exiting: 0 };
  try {
    return (await apiOf(context, node).mappedBuffers?.(pids, ANSWER_LIMIT, signal)) ?? nothing;
  } catch (error) {
    if (signal.aborted) throw error;
    const text = `pgcm could not look at the backends on ${node}. The switchover continues, but clients may wait longer`;
    if (!hasCode(error, 'unsupported'))
      context.log.warn(events.preparationError, { node, task: 'renew', error: describeError(error) }, text);
    return nothing;
  }
}

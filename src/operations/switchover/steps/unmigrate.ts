import { describeError, hasCode, PgcmError } from '../../../domain/errors.js';
import { events } from '../../../domain/events.js';
import type { NodeApi } from '../../../domain/cluster/node-api.js';
import type { Milliseconds } from '../../../domain/time.js';
import { retry } from '../../../util/time/retry.js';
import { handsOver, planOf, type SwitchoverContext } from '../context.js';
import { inspectionTimeout } from '../examine.js';
import { apisFirst, mandateOf } from '../nodes.js';
import type { Undo } from '../pipeline.js';
import { multipliedBy } from '../../../util/time/limits.js';

const RETRY_INTERVAL: Milliseconds = 200;

/**
 * The `migrate` step asks the cluster manager to move the primary. The cluster manager may keep that request even after
 * the move, so the `unmigrate` step removes it. Requests made by an administrator are left alone.
 */
export const unmigrate: Undo<SwitchoverContext> = {
  name: 'unmigrate',
  describe: () => 'ask the cluster manager to remove the request to move the primary',
  // pgcm asks the nodes one after another. It may wait a full moveTimeout for each node that is down.
  timeout: ({ options, apis }) => multipliedBy(options.moveTimeout, apis.length),
  async run(context, signal) {
    if (context.move.kind === 'not-begun') return;
    context.log.info(
      events.clientsUnmigrate,
      {},
      'asking the cluster manager to remove the request to move the primary',
    );
    // The old primary may have failed, so pgcm first asks the node that was chosen as the new primary.
    const by = await removeThrough(context, apisFirst(context, planOf(context).target), signal);
    // A native cluster removes the request with a transaction in etcd. An inspection would only slow the clients down.
    if (!handsOver(context)) await verify(context, by, signal);
  },
};

/** Asks one node after another to cancel the move in the cluster manager. Returns the first node that succeeds. */
function removeThrough(
  context: SwitchoverContext,
  apis: readonly NodeApi[],
  signal: AbortSignal,
): Promise<NodeApi> {
  const tryEach = async (): Promise<NodeApi> => {
    const failures: unknown[] = [];
    for (const api of apis) {
      try {
        await api.unmigrate(mandateOf(context), context.options.moveTimeout, signal);
        return api;
      } catch (error) {
        if (!hasCode(error, 'unavailable', 'timed-out')) throw error;
        failures.push(error);
      }
    }
    throw new PgcmError('unavailable', failures.map(describeError).join('; '));
  };
  return retry(tryEach, { min: RETRY_INTERVAL, max: RETRY_INTERVAL }, signal, (error) =>
    hasCode(error, 'unavailable'),
  );
}

async function verify(
  { holder, options, log }: SwitchoverContext,
  by: NodeApi,
  signal: AbortSignal,
): Promise<void> {
  let moves: readonly string[] = [];
  try {
    moves = (await by.inspect(inspectionTimeout(options), signal)).manager?.moves ?? [];
  } catch (error) {
    log.warn(
      events.clientsUnmigrate,
      { endpoint: by.endpoint, error: describeError(error) },
      'could not check whether the cluster manager has removed the request to move the primary',
    );
  }
  if (!moves.includes(holder.id)) return;
  throw new PgcmError(
    'conflict',
    `the cluster manager still has the request to move the primary, although ${by.endpoint} reported having removed it; run: pgcm cleanup`,
  );
}

import { describeError, hasCode } from '../../../domain/errors.js';
import { events } from '../../../domain/events.js';
import type { Milliseconds } from '../../../domain/time.js';
import { monotonic } from '../../../util/time/clock.js';
import { runWithDeadline } from '../../../util/time/deadline.js';
import { setBy } from '../../../util/time/limits.js';
import { formatDuration } from '../../../domain/spans.js';
import { primaryNode, valueOf } from '../../../checks/observe.js';
import { handsOver, planOf, type SwitchoverContext } from '../context.js';
import { apiOf, retryRequest, mandateOf } from '../nodes.js';
import type { SwitchoverStep } from '../pipeline.js';
import { prepareFor, warmTarget } from '../preparations.js';

/**
 * The switchover step that runs two checkpoints on the old primary. In a later step, the old primary shuts down while
 * the clients are paused. This shutdown must write all dirty pages. A checkpoint before the pause leaves few dirty
 * pages to write. The first checkpoint can take a long time, so a second one flushes the pages that were dirtied in the
 * meantime. If a checkpoint fails, the switchover continues, because the only harm is a longer pause.
 */
export const checkpoint: SwitchoverStep<SwitchoverContext> = {
  name: 'checkpoint',
  describe(context) {
    const { options, plan } = context;
    const { checkpointTimeout: timeout } = options;
    if (timeout === 'skip') return 'skipped, because no-checkpoint is set';
    if (hasNoRole(context)) return 'skipped, because pgcm cannot query PostgreSQL on the primary';
    const warm = handsOver(context) ? `load the primary's cached pages on ${plan?.target ?? ''}; ` : '';
    return `${warm}make two checkpoints on ${plan?.primary ?? ''}, in at most ${formatDuration(timeout)}`;
  },
  async run(context, signal) {
    const { log, options } = context;
    const { primary } = planOf(context);
    const timeout = options.checkpointTimeout;
    if (timeout === 'skip' || hasNoRole(context)) return;
    await warmTarget(context, signal);
    await prepareFor(context, 'fill-most', signal);
    try {
      await runWithDeadline('checkpoint', setBy(timeout, 'checkpoint-timeout'), signal, (on) =>
        twice(context, timeout, on),
      );
    } catch (error) {
      if (signal.aborted || hasCode(error, 'lock-lost')) throw error;
      log.warn(
        events.checkpointError,
        { node: primary, error: describeError(error) },
        'the checkpoint failed, but the switchover continues: the old primary may take longer to shut down, so clients may wait longer',
      );
    }
  },
};

/** True if pgcm cannot log in to PostgreSQL on the primary. The step `check` reports this as a finding. */
function hasNoRole({ facts }: SwitchoverContext): boolean {
  const primary = facts && primaryNode(facts);
  return (primary && valueOf(primary.inspection))?.postgres?.withoutRole !== undefined;
}

async function twice(context: SwitchoverContext, timeout: Milliseconds, signal: AbortSignal): Promise<void> {
  const api = apiOf(context, planOf(context).primary);
  const deadline = monotonic() + timeout;
  for (let round = 0; round < 2; round += 1) {
    await retryRequest(signal, () => api.checkpoint(mandateOf(context), deadline - monotonic(), signal));
  }
}

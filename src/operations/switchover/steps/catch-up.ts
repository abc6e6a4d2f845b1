import { PgcmError } from '../../../domain/errors.js';
import { events } from '../../../domain/events.js';
import type { TargetState } from '../../../domain/cluster/node-api.js';
import type { Milliseconds } from '../../../domain/time.js';
import { monotonic } from '../../../util/time/clock.js';
import { runWithDeadline } from '../../../util/time/deadline.js';
import { describeLimit, extendedBy } from '../../../util/time/limits.js';
import { handsOver, planOf, type SwitchoverContext } from '../context.js';
import { apiOf, mandateOf, retryRequest } from '../nodes.js';
import type { SwitchoverStep } from '../pipeline.js';
import { checkpoint } from './checkpoint.js';
import { prepareFor } from '../preparations.js';
import { describePatience, repeatWhileAdvancing } from '../slow-work.js';
import type { Gauge } from '../../../util/time/advancing.js';

/** After a longer wait, the primary has so many dirty pages again that the checkpoints are repeated. */
const CHECKPOINTS_LAST: Milliseconds = 2_000;

/** Extra time, so that the request can be retried if `pgcm supervise` restarts on the primary. */
const GRACE: Milliseconds = 3_000;

/** Makes the target synchronous, and waits for its replay. The promotion would otherwise do so while clients wait. */
export const catchUp: SwitchoverStep<SwitchoverContext> = {
  name: 'catch-up',
  describe: (context) =>
    context.plan?.withoutLogin === true
      ? 'skipped, because pgcm cannot query PostgreSQL on the primary'
      : handsOver(context)
        ? `wait up to ${describePatience(context.options.catchUpTimeout)} until ${context.plan?.target ?? ''} is synchronous and has replayed its WAL; delete its spare WAL files; fill the primary's WAL segment`
        : 'skipped, because only a native cluster needs this',
  async run(context, signal) {
    if (!handsOver(context) || planOf(context).withoutLogin === true) return;
    const began = monotonic();
    const isReady = await prepare(context, signal);
    if (!isReady) return;
    await prepareFor(context, 'ready-wal', signal);
    if (monotonic() - began >= CHECKPOINTS_LAST + context.pace.checkpoint) {
      await checkpoint.run(context, signal);
      await prepare(context, signal);
    }
    await prepareFor(context, 'fill-rest', signal);
  },
};

/** @returns false if the target is not ready, but --force lets the switchover continue */
async function prepare(context: SwitchoverContext, signal: AbortSignal): Promise<boolean> {
  const { catchUpTimeout: timeout, force } = context.options;
  const { primary, target: member } = planOf(context);
  const api = apiOf(context, primary);
  const wait = (): Promise<TargetState> =>
    runWithDeadline(
      `waiting for ${member} to catch up with ${primary}`,
      extendedBy(timeout, GRACE),
      signal,
      (on) => retryRequest(on, () => api.prepareTarget({ member, timeout }, mandateOf(context), on)),
    );
  const state = await repeatWhileAdvancing(
    context,
    {
      step: catchUp.name,
      limit: timeout,
      gauge: backlogOf(context),
      isLate: (found) => found === 'replaying',
    },
    wait,
  );
  if (state === 'ready') return true;
  const text = `after ${describeLimit(timeout)}, ${member} ${lacks[state]}`;
  if (state !== 'replaying' || !force) throw new PgcmError('refused', text);
  context.log.warn(
    events.checkFinding,
    { kind: 'replay-lag', weight: 'overridable' },
    `overridden by --force: ${text}`,
  );
  return false;
}

/** Only a new low is progress. A target that replays more slowly than the primary writes would never be ready. */
function backlogOf(context: SwitchoverContext): Gauge {
  const { primary, target } = planOf(context);
  let least = Infinity;
  return async (signal) => {
    const { checkup, postgres } = await apiOf(context, primary).inspect(
      context.options.catchUpTimeout,
      signal,
    );
    const backlog = checkup?.server?.replays.find(({ name }) => name === target)?.backlog;
    if (backlog === undefined) return undefined;
    least = Math.min(least, backlog + (postgres?.senders.find(({ name }) => name === target)?.lag ?? 0));
    return `${target} has ${Math.ceil(least / 2 ** 20)} MB of WAL left to replay`;
  };
}

const lacks: Readonly<Record<Exclude<TargetState, 'ready'>, string>> = {
  replaying:
    'is still replaying WAL, and clients would wait for that. A long query on this standby can hold the replay up. To see the lag, run: pgcm status',
  'not-synchronous': 'is still not a synchronous standby. The log of pgcm supervise on the primary says why',
};

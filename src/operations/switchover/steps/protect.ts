import { switchoverTarget } from '../../../domain/cluster/cluster.js';
import { describeError, PgcmError } from '../../../domain/errors.js';
import type { Limit, Milliseconds } from '../../../domain/time.js';
import { monotonic } from '../../../util/time/clock.js';
import { sleep } from '../../../util/time/deadline.js';
import { describeLimit, extendedBy, spanOf } from '../../../util/time/limits.js';
import { handsOver, type SwitchoverContext } from '../context.js';
import { inspectionTimeout } from '../examine.js';
import { apiOf } from '../nodes.js';
import { withStepTimeout, type SwitchoverStep } from '../pipeline.js';
import { describePatience, whileMembersAdvance } from '../slow-work.js';

const POLL_INTERVAL: Milliseconds = 100;

/** An inspection takes processor time from the new primary's clients, so pgcm first looks in etcd. */
const INSPECTION_INTERVAL: Milliseconds = 2_000;

/** Waits until a standby may be promoted again. Until then, the cluster would not survive the loss of the primary. */
const once: SwitchoverStep<SwitchoverContext> = withStepTimeout({
  name: 'protect',
  cleanup: true,
  describe(context) {
    const { rejoinTimeout: timeout } = context.options;
    if (!handsOver(context)) return 'skipped, because the cluster manager chooses the next standby';
    if (timeout === 'skip') return 'skipped, because no-rejoin is set';
    return `wait up to ${describePatience(timeout)} until a standby may be promoted again`;
  },
  timeout: (context) => extendedBy(limitOf(context), 2 * spanOf(inspectionTimeout(context.options))),
  async run(context, signal) {
    const { move } = context;
    const limit = limitOf(context);
    if (limit === 0 || move.kind !== 'done') return;
    const { name } = move.target;
    const end = monotonic() + spanOf(limit);
    for (;;) {
      await untilAnnounced(context, name, Math.min(end, monotonic() + INSPECTION_INTERVAL), signal);
      const why = await whyUnprotected(context, name, signal);
      if (why === undefined) return;
      if (monotonic() > end || (await sleep(POLL_INTERVAL, signal)) === 'aborted') {
        throw new PgcmError(
          'timed-out',
          `after ${describeLimit(limit)}, ${why}. Until a standby may be promoted, the loss of ${name} causes an outage. Run: pgcm status`,
        );
      }
    }
  },
});

export const protect: SwitchoverStep<SwitchoverContext> = whileMembersAdvance(
  (context, member) => member !== context.plan?.target,
  once,
);

function limitOf(context: SwitchoverContext): Limit {
  const { rejoinTimeout: timeout } = context.options;
  return timeout === 'skip' || !handsOver(context) ? 0 : timeout;
}

/** Waits until the published topology shows a synchronous standby of this primary, or until `end`. */
async function untilAnnounced(
  { topology }: SwitchoverContext,
  primary: string,
  end: Milliseconds,
  signal: AbortSignal,
): Promise<void> {
  do {
    const found = await topology.read(signal).catch(() => undefined);
    if (
      found?.primary.name === primary &&
      found.members.some(({ role, syncState }) => role === 'standby' && syncState === 'sync')
    )
      return;
  } while (monotonic() < end && (await sleep(POLL_INTERVAL, signal)) === 'elapsed');
}

async function whyUnprotected(
  context: SwitchoverContext,
  primary: string,
  signal: AbortSignal,
): Promise<string | undefined> {
  try {
    const { manager } = await apiOf(context, primary).inspect(inspectionTimeout(context.options), signal);
    const standby = manager && switchoverTarget(manager.topology)?.name;
    if (standby === undefined) return `no standby of ${primary} has every commit`;
    if (context.facts?.nodes.some(({ name }) => name === standby) !== true) return undefined;
    // A standby stops its replay if the new primary has a higher max_connections, and pgcm is about to restart it.
    const { postgres, checkup } = await apiOf(context, standby).inspect(
      inspectionTimeout(context.options),
      signal,
    );
    const works = postgres?.receiving === true && checkup?.server?.replayPaused !== true;
    return works ? undefined : `the synchronous standby ${standby} does not replay WAL`;
  } catch (error) {
    return `pgcm cannot find out whether a standby of ${primary} could be promoted: ${describeError(error)}`;
  }
}

/** What follows from the speed of the disks. The end of the pause is a promise, so the limits inside it adapt instead. */
import type { Limit, Milliseconds } from '../../../domain/time.js';
import { adapts, extendedBy, spanOf } from '../../../util/time/limits.js';
import type { SwitchoverContext } from '../context.js';

/** About how many flushes follow each other in a pause, in its shutdown, and in a request and answer through etcd. */
const FLUSHES = { pause: 85, shutdown: 40, exchange: 10 } as const;

type Run = Pick<SwitchoverContext, 'pace' | 'options'>;

export function expectedMove(run: Run): Milliseconds {
  const { flush, checkpoint } = run.pace;
  return FLUSHES.pause * flush + checkpoint;
}

/** How long the disks delay a request and its answer through etcd. */
export function exchangeDelay(run: Run): Milliseconds {
  return FLUSHES.exchange * run.pace.flush;
}

/** How long a write to etcd may take. */
export function etcdWriteLimit(run: Run): Limit {
  const { etcdTimeout } = run.options;
  return adapts(etcdTimeout) ? extendedBy(etcdTimeout, exchangeDelay(run)) : etcdTimeout;
}

/** How long the old primary may take to shut down. Half of the pause is left for the promotion. */
export function handoverLimit(run: Run): Milliseconds {
  const { handoverTimeout, promoteTimeout, pauseExpiry } = run.options;
  if (!adapts(handoverTimeout)) return spanOf(handoverTimeout);
  const { flush, checkpoint } = run.pace;
  const most = Math.min(spanOf(promoteTimeout), pauseExpiry === 'never' ? Infinity : pauseExpiry) / 2;
  return Math.max(spanOf(handoverTimeout), Math.min(most, FLUSHES.shutdown * flush + 3 * checkpoint));
}

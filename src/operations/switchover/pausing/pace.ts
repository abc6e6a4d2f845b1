/** What follows from the speed of the disks. The end of the pause is a promise, so the limits inside it adapt instead. */
import type { Milliseconds } from '../../../domain/time.js';
import { isDefaultLimit, type TimeoutOption } from '../../../util/time/limits.js';
import type { SwitchoverContext } from '../context.js';

/** About how many flushes follow each other in a pause, in its shutdown, and in a request and answer through etcd. */
const FLUSHES = { pause: 85, shutdown: 40, exchange: 10 } as const;

type Run = Pick<SwitchoverContext, 'pace' | 'options'>;

export function expectedMove(run: Run): Milliseconds {
  const { flush, checkpoint } = run.pace;
  return FLUSHES.pause * flush + checkpoint;
}

/** The extra time for an exchange through etcd. There is none if the administrator has set `option`. */
export function slackOf(run: Run, option?: TimeoutOption): Milliseconds {
  return option === undefined || isDefaultLimit(option) ? FLUSHES.exchange * run.pace.flush : 0;
}

/** How long the old primary may take to shut down. Half of the pause is left for the promotion. */
export function handoverLimit(run: Run): Milliseconds {
  const { handoverTimeout, promoteTimeout, pauseExpiry } = run.options;
  if (!isDefaultLimit('handover-timeout')) return handoverTimeout;
  const { flush, checkpoint } = run.pace;
  const most = Math.min(promoteTimeout, pauseExpiry === 'never' ? Infinity : pauseExpiry) / 2;
  return Math.max(handoverTimeout, Math.min(most, FLUSHES.shutdown * flush + 3 * checkpoint));
}

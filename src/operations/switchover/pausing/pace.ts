/** What follows from the speed of the disks. The end of the pause is a promise, so the limits inside it adapt instead. */
import type { HeldLock } from '../../../domain/stores.js';
import type { Milliseconds } from '../../../domain/time.js';
import { isDefaultLimit, type TimeoutOption } from '../../../util/time/limits.js';
import type { SwitchoverContext } from '../context.js';

/** About how many flushes follow each other in a pause, in its shutdown, and in a request and answer through etcd. */
const FLUSHES = { pause: 85, shutdown: 40, exchange: 10 } as const;

/** 0 means quick, or not measured. */
interface Pace {
  /** One synced write on the primary or on the target, whichever is slower. */
  readonly flush: Milliseconds;
  readonly slowest: string;
  /** The last checkpoint on the primary. Its shutdown makes a similar one. */
  readonly checkpoint: Milliseconds;
}

type Run = Pick<SwitchoverContext, 'held' | 'options'>;

const measured = new WeakMap<HeldLock, Pace>();

export const paceOf = ({ held }: Run): Pace =>
  (held && measured.get(held)) ?? { flush: 0, slowest: '', checkpoint: 0 };

export function notePace(run: Run, found: Partial<Pace>): void {
  if (run.held !== undefined) measured.set(run.held, { ...paceOf(run), ...found });
}

export function expectedMove(run: Run): Milliseconds {
  const { flush, checkpoint } = paceOf(run);
  return FLUSHES.pause * flush + checkpoint;
}

/** The extra time for an exchange through etcd. There is none if the administrator has set `option`. */
export function slackOf(run: Run, option?: TimeoutOption): Milliseconds {
  return option === undefined || isDefaultLimit(option) ? FLUSHES.exchange * paceOf(run).flush : 0;
}

/** How long the old primary may take to shut down. Half of the pause is left for the promotion. */
export function handoverLimit(run: Run): Milliseconds {
  const { handoverTimeout, promoteTimeout, pauseExpiry } = run.options;
  if (!isDefaultLimit('handover-timeout')) return handoverTimeout;
  const { flush, checkpoint } = paceOf(run);
  const most = Math.min(promoteTimeout, pauseExpiry === 'never' ? Infinity : pauseExpiry) / 2;
  return Math.max(handoverTimeout, Math.min(most, FLUSHES.shutdown * flush + 3 * checkpoint));
}

import { describeError, hasCode, PgcmError } from '../../../domain/errors.js';
import { events } from '../../../domain/events.js';
import type { HeldLock } from '../../../domain/stores.js';
import { runWithDeadline } from '../../../util/time/deadline.js';
import { adapts, extendedBy, spanOf } from '../../../util/time/limits.js';
import { formatDuration } from '../../../domain/spans.js';
import type { SwitchoverContext } from '../context.js';
import { examineUntilSettled, requireNone, settleTimeout } from '../examine.js';
import type { SwitchoverStep } from '../pipeline.js';
import { proxiesLimit, rehearseAtProxies } from '../rehearse.js';
import { etcdWriteLimit } from '../pausing/pace.js';

/** Takes the failover lock in etcd, so that only one switchover at a time runs in the cluster. */
export const lock: SwitchoverStep<SwitchoverContext> = {
  name: 'lock',
  refuses: true,
  describe: ({ options }) =>
    `take the failover lock within ${formatDuration(spanOf(options.lockTimeout))}, rehearse, and repeat the check`,
  async run(context, signal) {
    const { log, holder, options } = context;
    log.info(events.etcdLockAcquire, { id: holder.id }, 'waiting for the failover lock in etcd');
    // Do not use runWithDeadline here: after Ctrl-C, it would return without waiting for acquire(). The process could
    // then exit before acquire() has removed our entry from the lock's wait queue in etcd.
    context.held = await acquire(context, signal);
    log.info(events.etcdLockAcquired, { revision: context.held.revision });
    stopWhenLost(context, context.held);
    const { cancelled } = context.held;
    cancelled?.addEventListener('abort', () => context.stop(cancelled.reason), { once: true });
    await runWithDeadline(
      'repeating the check while holding the failover lock',
      extendedBy(settleTimeout(options), proxiesLimit(context)),
      signal,
      (on) => examineAgain(context, on),
    );
  },
  undo: {
    name: 'unlock',
    describe: () => 'release the lock',
    timeout: (context) => etcdWriteLimit(context),
    async run({ held, log }, signal) {
      if (held === undefined) return;
      log.info(events.etcdLockRelease, {}, 'releasing the failover lock in etcd');
      try {
        await held.release(signal);
      } catch (cause) {
        throw new PgcmError(
          'unavailable',
          `pgcm could not release the failover lock, which expires in about 10 s: ${describeError(cause)}`,
          { cause },
        );
      }
    },
  },
};

async function acquire(context: SwitchoverContext, signal: AbortSignal): Promise<HeldLock> {
  const { options, holder } = context;
  // The default is meant for the wait behind another switchover. Even a free lock takes several writes to etcd.
  const isFree = !context.findings.some(({ kind }) => kind === 'lock-held');
  const limit =
    spanOf(options.lockTimeout) +
    (isFree && adapts(options.lockTimeout) ? 2 * spanOf(options.etcdTimeout) : 0);
  const waiting = new AbortController();
  const timer = setTimeout(
    () =>
      waiting.abort(
        new PgcmError(
          'timed-out',
          `pgcm did not get the failover lock within ${formatDuration(limit)} (lock-timeout)`,
        ),
      ),
    limit,
  );
  try {
    return await context.lock.acquire(holder, AbortSignal.any([signal, waiting.signal]));
  } catch (error) {
    if (signal.aborted && hasCode(error, 'lock-held', 'aborted')) throw signal.reason;
    throw error;
  } finally {
    clearTimeout(timer);
  }
}

/** Interrupts this switchover if the lock is lost, because another switchover could then take the lock and start. */
function stopWhenLost({ log, stop }: SwitchoverContext, { lost }: HeldLock): void {
  const onLost = (): void => {
    log.error(
      events.etcdLockLost,
      {},
      'this failover has lost its lock, and will abort unless it has already started to move the primary',
    );
    stop(lost.reason);
  };
  if (lost.aborted) onLost();
  else lost.addEventListener('abort', onLost, { once: true });
}

/** Checks the cluster again, because another switchover may have changed it while we waited for the lock. */
async function examineAgain(context: SwitchoverContext, signal: AbortSignal): Promise<void> {
  const before = context.plan;
  const atProxies = context.options.isOutage === true ? undefined : () => rehearseAtProxies(context, signal);
  requireNone(await examineUntilSettled(context, signal, atProxies));
  const now = context.plan;
  if (before === undefined || before.primary === now?.primary) return;
  throw new PgcmError(
    'refused',
    `the primary changed from ${before.primary} to ${now?.primary ?? 'an unknown member'} while this failover ` +
      'waited for the lock; to move the primary again, run: pgcm failover',
  );
}

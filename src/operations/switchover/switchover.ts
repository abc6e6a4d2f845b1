import { describeError, hasCode } from '../../domain/errors.js';
import { events } from '../../domain/events.js';
import type { SwitchoverReport } from '../../domain/cluster/switchover.js';
import { monotonic } from '../../util/time/clock.js';
import { runWithDeadline } from '../../util/time/deadline.js';
import { formatDuration } from '../../domain/spans.js';
import type { SwitchoverContext } from './context.js';
import { endOf, exitStatus, outcomeAs, outcomeOf, type Interrupt } from './outcome.js';
import { noteCarriedSessions } from './pausing/carried.js';
import { longestWait } from './pausing/waits.js';
import { runPipeline, undoing, type SwitchoverStep } from './pipeline.js';
import { reportOf } from './report.js';
import { catchUp } from './steps/catch-up.js';
import { check } from './steps/check.js';
import { checkpoint } from './steps/checkpoint.js';
import { lock } from './steps/lock.js';
import { migrate } from './steps/migrate.js';
import { pause } from './steps/pause.js';
import { protect } from './steps/protect.js';
import { rejoin } from './steps/rejoin.js';
import { verify } from './steps/verify.js';
import { etcdWriteLimit } from './pausing/pace.js';
import { spanOf } from '../../util/time/limits.js';
import { foreign } from '../../domain/problems/problem.js';
import { switchoverResult } from '../../domain/problems/switchover/results.js';

/**
 * The steps of a switchover, in order. To add a step, write a file in steps/ and add a line here.
 *
 * If `migrate` or an earlier step fails, pgcm undoes every step that has begun. Three steps have an undo action:
 * - `pause` has `release`, which resumes the clients.
 * - `migrate` has `unmigrate`, which removes the move request from the cluster manager.
 * - `lock` has `unlock`, which frees the failover lock.
 *
 * A successful switchover needs the same clean-up. So the list includes these actions as regular steps: `undoing(...)`.
 */
export const switchoverSteps: readonly SwitchoverStep<SwitchoverContext>[] = [
  check,
  lock,
  checkpoint,
  catchUp,
  pause,
  migrate,
  undoing(pause), // release
  undoing(migrate), // unmigrate
  rejoin,
  protect,
  verify,
  undoing(lock), // unlock
];

export interface Interruption {
  /** Aborted when the user interrupts pgcm, for example with Ctrl-C. */
  readonly signal: AbortSignal;
  /** Returns the name of the Unix signal that caused the abort, and the matching exit status. */
  readonly of: (reason: unknown) => Interrupt;
}

/** Runs a switchover to completion and stores its report. The `steps` parameter exists for tests. */
export async function runSwitchover(
  context: SwitchoverContext,
  interruption: Interruption,
  steps: readonly SwitchoverStep<SwitchoverContext>[] = switchoverSteps,
): Promise<SwitchoverReport> {
  const startedAt = monotonic();
  const { signal: interrupt } = interruption;
  const stopping = new AbortController();
  let unfinished = steps;
  context.stop = (reason) => {
    warnIfSwitchoverContinues(context, reason, unfinished);
    stopping.abort(reason);
  };
  const onInterrupt = (): void => context.stop(interrupt.reason);
  if (interrupt.aborted) onInterrupt();
  interrupt.addEventListener('abort', onInterrupt, { once: true });
  const result = await runPipeline(steps, context, context.log, stopping.signal, (now) => (unfinished = now));
  interrupt.removeEventListener('abort', onInterrupt);
  const reason = interrupt.aborted ? interruption.of(interrupt.reason) : undefined;
  const outcome = outcomeOf(result, context, reason);
  const [waited] = await Promise.all([longestWait(context), noteCarriedSessions(context)]);
  const report = await store(
    context,
    reportOf(context, result, outcome, Math.round(monotonic() - startedAt), waited),
  );
  await Promise.allSettled([context.watched?.proxies.close(), context.watched?.route.close()]);
  logEnd(context, report);
  return report;
}

/**
 * Called after Ctrl-C, or when the failover lock is lost.
 * - If the move of the primary has not begun, the switchover stops. No warning is needed.
 * - If the move has begun, the switchover continues. This function logs a warning with the maximum remaining time.
 */
function warnIfSwitchoverContinues(
  context: SwitchoverContext,
  reason: unknown,
  unfinished: readonly SwitchoverStep<SwitchoverContext>[],
): void {
  const { move, log, options } = context;
  if (move.kind === 'not-begun') return;
  // Add up the timeouts of the unfinished steps, plus one etcd-timeout for storing the report at the end.
  const most = unfinished.reduce(
    (sum, { timeout }) => sum + spanOf(timeout?.(context) ?? 0),
    spanOf(options.etcdTimeout),
  );
  const names = unfinished.map(({ name }) => name).join(', ');
  const what =
    move.kind === 'done'
      ? `the primary has been moved, and pgcm will still run the remaining steps (${names})`
      : 'pgcm is already moving the primary and will finish, because a move must not stop half-way';
  const next = hasCode(reason, 'lock-lost')
    ? 'but the failover lock is lost, so the nodes will refuse further requests from this switchover'
    : 'a second Ctrl-C kills pgcm immediately';
  log.warn(
    events.failoverInterrupted,
    { reason: describeError(reason), step: unfinished[0]?.name, at_most: formatDuration(most) },
    `${what}; ${next}; if pgcm cannot finish, clients stay paused until the pause-expiry timeout; to resume them sooner, run: pgcm cleanup`,
  );
}

/** Adds the report to the history. A run that never held the lock has changed nothing, so its report is not stored. */
async function store(context: SwitchoverContext, report: SwitchoverReport): Promise<SwitchoverReport> {
  if (context.held === undefined) return report;
  const { history, log } = context;
  const what = 'writing the report to the history in etcd';
  try {
    await runWithDeadline(what, etcdWriteLimit(context), new AbortController().signal, (on) =>
      history.add(report, on),
    );
    return report;
  } catch (error) {
    log.error(
      events.historyError,
      { error: describeError(error) },
      'could not store the report of this failover in the history',
    );
    if (report.status !== exitStatus.done) return report;
    const end = switchoverResult('switchover-not-stored', [], {
      done: endOf(report),
      error: foreign(describeError(error)),
    });
    const { name, ...result } = outcomeAs('cleanup-left', end);
    return { ...report, ...result, outcome: name };
  }
}

function logEnd({ log }: SwitchoverContext, report: SwitchoverReport): void {
  const fields = {
    id: report.id,
    outcome: report.outcome,
    status: report.status,
    clients_waited_ms: report.pause,
    longest_wait_ms: report.longestWait,
    ...Object.fromEntries(report.steps.map(({ name, ms }) => [`${name}_ms`, ms])),
  };
  if (report.status === 0) log.info(events.failoverEnd, fields, report.message);
  else log.error(events.failoverEnd, fields, report.message);
}

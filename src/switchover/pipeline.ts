import { describeError, PgcmError } from '../domain/errors.js';
import { events } from '../domain/events.js';
import type { Log } from '../domain/log.js';
import type { StepReport } from '../domain/switchover.js';
import type { Milliseconds } from '../domain/time.js';
import { monotonic } from '../util/clock.js';
import { abortError, runWithDeadline } from '../util/deadline.js';

/** Undoes a step. The step may have done nothing, a part of its work, or all of it. */
export interface Undo<C> {
  readonly name: string;
  /** What --dry-run prints about this undo. */
  readonly describe: (context: C) => string;
  /** The undo has a deadline of its own, because the step may have used up its time. */
  readonly timeout: (context: C) => Milliseconds;
  /** Set if this undo resumes paused clients. It then runs before every other undo. */
  readonly clientsFirst?: true;
  run(context: C, signal: AbortSignal): Promise<void>;
}

export interface Step<C> {
  readonly name: string;
  /** What --dry-run prints about this step. */
  readonly describe: (context: C) => string;
  /**
   * Undoes this step if the run fails. The undo is registered before the step runs. So a step that fails half-way
   * is undone, too.
   */
  readonly undo?: Undo<C>;
  /**
   * The name of an undo that this step replaces. For example, a successful run resumes the clients in a regular step.
   * Once that step has begun, the undo `release` is no longer needed, and does not run.
   */
  readonly undoes?: string;
  /**
   * Set if this step only checks the cluster or takes the lock. If the step fails with `refused` or `lock-held`, the
   * outcome of the run is `refused`.
   */
  readonly refuses?: true;
  /**
   * Set if this step runs after the primary has moved, when the run can no longer be undone. So an interrupt does not
   * end this step. If this step fails, the next steps still run, and the outcome of the run is `cleanup-left`.
   */
  readonly cleanup?: true;
  /**
   * The longest time that the step takes. Every step that may run after an interrupt declares this time, so that pgcm
   * can tell the user how long the run may still take.
   */
  readonly timeout?: (context: C) => Milliseconds;
  /** @param signal is aborted by Ctrl-C or by the loss of the lock. It is never aborted if `cleanup` is set. */
  run(context: C, signal: AbortSignal): Promise<void>;
}

export interface PipelineResult {
  /** The step whose failure ended the run. Later steps did not run. A failed clean-up does not end the run. */
  readonly failure: { readonly step: string; readonly refuses: boolean; readonly error: unknown } | undefined;
  readonly cleanupFailures: readonly { readonly name: string; readonly error: unknown }[];
  /** Steps and undos, in the order in which they ran. */
  readonly steps: readonly StepReport[];
}

/** A step that ends at its timeout, even if its work ignores the signal. */
export function bounded<C>(step: Step<C> & Required<Pick<Step<C>, 'timeout'>>): Step<C> {
  return {
    ...step,
    run: (context, signal) =>
      runWithDeadline(step.name, step.timeout(context), signal, (on) => step.run(context, on)),
  };
}

/** Turns the undo of a step into a regular step. For example, a successful run must also end the pause. */
export function undoing<C>({ name, undo }: Step<C>): Step<C> {
  if (undo === undefined) throw new PgcmError('internal', `the step ${name} has no undo`);
  return bounded({
    name: undo.name,
    describe: undo.describe,
    undoes: undo.name,
    cleanup: true,
    timeout: undo.timeout,
    run: (context, signal) => undo.run(context, signal),
  });
}

/**
 * Runs the steps in order. If a step fails, no later step runs, unless the failed step is a clean-up. At the end, all
 * undos that are still registered run, even if some of them fail. The undo that releases the clients runs first. The
 * other undos follow, beginning with the undo of the latest step.
 *
 * @param signal ends the current step, unless this step is a clean-up
 * @param onStep called each time a step begins, with this step and all later steps
 */
export async function runPipeline<C>(
  steps: readonly Step<C>[],
  context: C,
  log: Log,
  signal: AbortSignal,
  onStep: (unfinished: readonly Step<C>[]) => void = () => undefined,
): Promise<PipelineResult> {
  const reports: StepReport[] = [];
  const cleanupFailures: { name: string; error: unknown }[] = [];
  let registered: readonly Undo<C>[] = [];
  let failure: PipelineResult['failure'];
  for (const [index, step] of steps.entries()) {
    onStep(steps.slice(index));
    if (step.undo !== undefined) registered = [step.undo, ...registered];
    if (step.undoes !== undefined) registered = registered.filter(({ name }) => name !== step.undoes);
    const failed = await timed(step.name, reports, () => runStep(step, context, signal), log, stepEvents);
    if (failed === undefined) continue;
    if (step.cleanup) {
      cleanupFailures.push({ name: step.name, error: failed.error });
      continue;
    }
    failure = { step: step.name, refuses: step.refuses === true, error: failed.error };
    break;
  }
  const undos = [...registered.filter((u) => u.clientsFirst), ...registered.filter((u) => !u.clientsFirst)];
  for (const undo of undos) {
    const work = (): Promise<void> =>
      runWithDeadline(undo.name, undo.timeout(context), new AbortController().signal, (on) =>
        undo.run(context, on),
      );
    const failed = await timed(undo.name, reports, work, log, undoEvents);
    if (failed !== undefined) cleanupFailures.push({ name: undo.name, error: failed.error });
  }
  return { failure, cleanupFailures, steps: reports };
}

async function runStep<C>(step: Step<C>, context: C, signal: AbortSignal): Promise<void> {
  if (step.cleanup !== true && signal.aborted) throw abortError(signal, step.name);
  await step.run(context, step.cleanup === true ? new AbortController().signal : signal);
}

const stepEvents = { start: events.stepStart, end: events.stepEnd } as const;
const undoEvents = { start: events.undoStart, end: events.undoEnd } as const;

/** Logs and reports how long the work took. @returns the error of the work, if the work failed */
async function timed(
  name: string,
  reports: StepReport[],
  work: () => Promise<void>,
  log: Log,
  names: typeof stepEvents | typeof undoEvents,
): Promise<{ readonly error: unknown } | undefined> {
  const startedAt = monotonic();
  log.info(names.start, { step: name });
  const failed = await work().then(
    () => undefined,
    (error: unknown) => ({ error }),
  );
  const ms = Math.round((monotonic() - startedAt) * 10) / 10;
  const error = failed === undefined ? '' : describeError(failed.error);
  reports.push({ name, ms, error });
  if (failed === undefined) log.info(names.end, { step: name, elapsed_ms: ms });
  else log.error(names.end, { step: name, elapsed_ms: ms, error });
  return failed;
}

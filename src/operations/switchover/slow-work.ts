import { hasCode } from '../../domain/errors.js';
import { events } from '../../domain/events.js';
import { formatDuration } from '../../domain/spans.js';
import type { Limit } from '../../domain/time.js';
import { watchProgress, type Gauge } from '../../util/time/advancing.js';
import { adapts, spanOf } from '../../util/time/limits.js';
import type { SwitchoverContext } from './context.js';
import type { SwitchoverStep } from './pipeline.js';

interface SlowWork<T> {
  readonly step: string;
  /** The limit of one wait. */
  readonly limit: Limit;
  /** Its marks are texts for the log. */
  readonly gauge: Gauge;
  /** Whether this result means that the time was up. The error `timed-out` always does. */
  readonly isLate?: (result: T) => boolean;
}

/**
 * Repeats a wait that has run out of time, if the work has advanced meanwhile, and the limit adapts. Members of all
 * releases understand such a wait, and its end says what is missing.
 */
export async function repeatWhileAdvancing<T>(
  { log }: SwitchoverContext,
  { step, limit, gauge, isLate }: SlowWork<T>,
  wait: () => Promise<T>,
): Promise<T> {
  if (!adapts(limit)) return wait();
  let advances = 0;
  let text = '';
  const noting: Gauge = async (signal) => {
    const mark = await gauge(signal);
    text = String(mark);
    return mark;
  };
  const onAdvance = (): void => {
    advances += 1;
    log.info(events.operationStep, { step }, text);
  };
  const end = watchProgress({ what: step, gauge: noting, stall: Infinity, onAdvance }, () => undefined);
  try {
    for (;;) {
      const before = advances;
      try {
        const result = await wait();
        if (isLate?.(result) !== true || advances === before) return result;
      } catch (error) {
        if (!hasCode(error, 'timed-out') || advances === before) throw error;
      }
    }
  } finally {
    end();
  }
}

/** Lets a step after the move go on while a member that it waits for reports progress. */
export function whileMembersAdvance(
  isAwaited: (context: SwitchoverContext, member: string) => boolean,
  step: SwitchoverStep<SwitchoverContext>,
): SwitchoverStep<SwitchoverContext> {
  return {
    ...step,
    run(context, signal) {
      const limit = context.options.rejoinTimeout;
      if (limit === 'skip') return step.run(context, signal);
      const gauge: Gauge = async (on) =>
        (await context.coordination?.read(on))?.reports
          .flatMap(({ name, progress }) =>
            progress !== undefined && isAwaited(context, name) ? `${name}: ${progress}` : [],
          )
          .join('; ') || undefined;
      return repeatWhileAdvancing(context, { step: step.name, limit, gauge }, () =>
        step.run(context, signal),
      );
    },
  };
}

/** Describes a limit in the plan that a dry run prints. */
export const describePatience = (limit: Limit): string =>
  `${formatDuration(spanOf(limit))}${adapts(limit) ? ' (longer while it advances)' : ''}`;

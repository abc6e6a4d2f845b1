import { existsSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import type { SwitchoverContext } from '../../src/operations/switchover/context.js';
import type { SwitchoverStep } from '../../src/operations/switchover/pipeline.js';

/**
 * The moments at which a test can make a step of `pgcm failover` wait:
 * - `begin`: The step has not done anything yet.
 * - `end`: The step has done everything, but has not returned.
 * - `answer` (only for `migrate`): The cluster manager has accepted the request to move the primary, but `pgcm
 *   failover` has not received the answer yet.
 */
export const holdPoints = ['begin', 'end', 'answer'] as const;
export type HoldPoint = (typeof holdPoints)[number];

export interface Hold {
  readonly step: string;
  readonly point: HoldPoint;
  /** The step continues when this file is deleted. */
  readonly file: string;
  /** Called when the step begins to wait. */
  readonly tell: (hold: Hold) => void;
}

const lookEveryMs = 20;

/**
 * Returns a copy of `steps` in which the step `hold.step` waits at `hold.point`. Every step keeps its name, undo action
 * and deadline.
 */
export function heldSteps(
  steps: readonly SwitchoverStep<SwitchoverContext>[],
  hold: Hold,
): readonly SwitchoverStep<SwitchoverContext>[] {
  if (!steps.some(({ name }) => name === hold.step))
    throw new Error(
      `a switchover has no step '${hold.step}', only ${steps.map(({ name }) => name).join(', ')}`,
    );
  return steps.map((step) => (step.name === hold.step ? heldStep(step, hold) : step));
}

function heldStep(step: SwitchoverStep<SwitchoverContext>, hold: Hold): SwitchoverStep<SwitchoverContext> {
  return {
    ...step,
    async run(context, signal) {
      if (hold.point === 'begin') await released(hold, signal);
      if (hold.point === 'answer') holdAnswers(context, hold);
      await step.run(context, signal);
      if (hold.point === 'end') await released(hold, signal);
    },
  };
}

/**
 * Delays the first response to the gRPC call `migrate`, so that `pgcm failover` does not know yet that its request was
 * accepted.
 */
function holdAnswers(context: SwitchoverContext, hold: Hold): void {
  let first = true;
  for (const api of context.apis) {
    const migrate = api.migrate.bind(api);
    Object.assign(api, {
      migrate: async (...args: Parameters<typeof migrate>) => {
        const target = await migrate(...args);
        if (first) {
          first = false;
          await released(hold, new AbortController().signal);
        }
        return target;
      },
    });
  }
}

/**
 * Waits until the test deletes `hold.file`. At the points `begin` and `end`, the wait also ends if `pgcm failover` is
 * interrupted or loses its lock.
 */
async function released(hold: Hold, signal: AbortSignal): Promise<void> {
  hold.tell(hold);
  while (existsSync(hold.file) && !signal.aborted) await delay(lookEveryMs);
}

import { messageOf } from '../../playground/errors.js';
import type { PlannedFault } from './schedule.js';
import type { Site } from './site.js';

/** A fault that has started. */
export interface ActiveFault {
  /** Describes the fault, for the log of the test. */
  readonly description: string;
  /** Ends the fault, and returns a message for the test log. A fault that clears on its own has no `end`. */
  readonly end?: () => Promise<string | undefined>;
}

/** Cuts the power of all these hosts at once. The fault's `end` starts the hosts one by one, in random order. */
export async function cutPower(
  site: Site,
  names: readonly (string | undefined)[],
  { draws }: Pick<PlannedFault, 'draws'>,
): Promise<ActiveFault | undefined> {
  const victims = names.filter((name) => name !== undefined);
  if (victims.length === 0) return undefined;
  const { playground } = site.cluster;
  for (const victim of victims) site.held.add(victim);
  await Promise.all(victims.map((victim) => playground.kill(victim)));
  const order = victims
    .map((name, index) => ({ name, draw: draws[index + 1] ?? 0 }))
    .sort((a, b) => a.draw - b.draw);
  return {
    description: `${victims.join(' and ')} lost ${victims.length === 1 ? 'its' : 'their'} power`,
    end: async () => {
      for (const [index, { name, draw }] of order.entries()) {
        if (index > 0) await site.wait(draw * 3_000);
        await playground.start(name).catch((error: unknown) => site.logProblem(messageOf(error)));
        site.held.delete(name);
      }
      return `switched on: ${order.map(({ name }) => name).join(', then ')}`;
    },
  };
}

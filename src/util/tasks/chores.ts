import type { Milliseconds } from '../../domain/time.js';
import { nextBeat, untilBeat } from '../time/beat.js';
import { monotonic } from '../time/clock.js';
import { sleep } from '../time/deadline.js';
import { Latest } from './latest.js';
import { runServices, type Service } from './service-group.js';

/** Periodic work without a timer of its own. */
export interface Chore<Snapshot = unknown> {
  readonly name: string;
  /** A multiple of the round's interval. By default, the chore takes part in every round. */
  readonly every?: Milliseconds;
  /** Runs before the first round. */
  begin?(signal: AbortSignal): Promise<void>;
  /** An error ends the daemon. */
  look(signal: AbortSignal, snapshot: Snapshot): Promise<void>;
  /** Runs after the last round. */
  end?(): Promise<void>;
}

export function skippedWhile(isSkipped: () => boolean, chore: Pick<Chore, 'name' | 'every' | 'look'>): Chore {
  return {
    name: chore.name,
    every: chore.every ?? 0,
    look: async (signal, snapshot) => {
      if (!isSkipped()) await chore.look(signal, snapshot);
    },
  };
}

/**
 * Starts the chores together, and gives them the same snapshot. A chore that is still busy misses the round. So it
 * delays no other, and never gets an old snapshot.
 */
export function round<Snapshot>(
  name: string,
  interval: Milliseconds,
  snapshot: (signal: AbortSignal) => Snapshot,
  chores: readonly (Chore<Snapshot> | undefined)[],
): Service {
  const current = new Latest<{ readonly snapshot: Snapshot } | undefined>(undefined);
  const clock = async (signal: AbortSignal): Promise<void> => {
    while ((await sleep(untilBeat(interval), signal)) === 'elapsed')
      current.set({ snapshot: snapshot(signal) });
  };
  const serviceOf = (chore: Chore<Snapshot>): Service => ({
    name: chore.name,
    async run(signal) {
      const next = (): Milliseconds => nextBeat(chore.every ?? 0) - interval / 2;
      await chore.begin?.(signal);
      for (let dueAt = next(); (await current.changed(undefined, signal)) === 'changed';) {
        if (current.value === undefined || monotonic() < dueAt) continue;
        await chore.look(signal, current.value.snapshot);
        dueAt = next();
      }
      await chore.end?.();
    },
  });
  return {
    name,
    async run(signal) {
      const services = chores.filter((chore) => chore !== undefined).map(serviceOf);
      const [failure] = await runServices([{ name, run: clock }, ...services], signal);
      if (failure !== undefined) throw failure.error;
    },
  };
}

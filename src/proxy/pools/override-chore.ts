import type { Bouncer } from '../../domain/routing/bouncer.js';
import type { Chore } from '../../util/tasks/chores.js';

/** The first route brings a RELOAD, which ends the overrides of an earlier proxy. It gets this many rounds to arrive. */
const ROUNDS_FOR_ROUTE = 5;

/** Repairs the overrides after a failed command, somebody else's RELOAD, or a restart of PgBouncer or of the proxy. */
export function overrideChore(bouncer: Bouncer, isPaused: () => boolean): Chore {
  let rounds = 0;
  const repair = async (signal: AbortSignal): Promise<void> => {
    rounds += 1;
    if (rounds > ROUNDS_FOR_ROUTE) await bouncer.dropLeftovers?.(signal);
    await bouncer.endWaking?.(signal);
    await bouncer.overrides.reconcile(signal);
  };
  return {
    name: `temporary settings of ${bouncer.name}`,
    async look(signal) {
      // The appliers of the route report a PgBouncer that does not answer.
      if (!isPaused()) await repair(signal).catch(() => undefined);
    },
  };
}

import type { Bouncer, BouncerPool } from '../../domain/routing/bouncer.js';
import type { Milliseconds } from '../../domain/time.js';
import { round, type Chore } from '../../util/tasks/chores.js';
import { proxyRounds } from '../../util/tasks/rounds.js';
import type { Service } from '../../util/tasks/service-group.js';

/** The pools of a PgBouncer in this round. It has none if it does not answer, which the appliers of the route report. */
export type PoolSnapshot = (bouncer: Pick<Bouncer, 'pools'>) => Promise<readonly BouncerPool[]>;

/** Asks each PgBouncer once in a round, and only if a chore needs it. A pause reads the pools by itself. */
export function poolRound(
  chores: readonly (Chore<PoolSnapshot> | undefined)[],
  interval: Milliseconds = proxyRounds.pools,
  onError: (bouncer: object, error: unknown) => void = () => undefined,
): Service {
  const snapshot = (signal: AbortSignal): PoolSnapshot => {
    const asked = new Map<object, ReturnType<PoolSnapshot>>();
    return (bouncer) => {
      const pools =
        asked.get(bouncer) ?? bouncer.pools(signal).catch((error: unknown) => (onError(bouncer, error), []));
      asked.set(bouncer, pools);
      return pools;
    };
  };
  return round('watching the pools', interval, snapshot, chores);
}

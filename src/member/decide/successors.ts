/** To whom a primary that still runs could give its role. */
import { memberIn } from '../../domain/operations/spec.js';
import { standbysOf } from '../../domain/replication/entitlement-plan.js';
import type { Milliseconds } from '../../domain/time.js';
import type { SharedState } from '../shared.js';
import type { MoveObstacle } from '../../domain/problems/members/reports.js';

type Shared = Pick<SharedState, 'trusted' | 'coordination' | 'report' | 'maintenance'>;

/** Trouble that follows the primary's role within this time is caused by the load, and would follow it again. */
export const FOLLOWS_WITHIN: Milliseconds = 300_000;

/**
 * The standbys that would be promoted if this primary were lost.
 * @param isHopeless whether the primary serves nobody, so that a standby that is slow to take over will do
 */
export function successorsOf(primary: string, shared: Shared, isHopeless = false): readonly string[] {
  if (shared.trusted === undefined || shared.maintenance) return [];
  return standbysOf(shared.trusted, primary).filter((name) => {
    const { state, unfit } = shared.report(name) ?? {};
    const isLeftAlone = memberIn(shared.coordination?.spec, name).maintenance;
    return state === 'standby' && (unfit === undefined || isHopeless) && !isLeftAlone;
  });
}

export function whyNoSuccessor(
  primary: string,
  shared: Shared,
  isHopeless = false,
): MoveObstacle | undefined {
  if (shared.maintenance) return 'maintenance';
  if (successorsOf(primary, shared, isHopeless).length === 0) return 'no-successor';
  const isLeftAlone = memberIn(shared.coordination?.spec, primary).maintenance;
  return isLeftAlone && !isHopeless ? 'left-alone' : undefined;
}

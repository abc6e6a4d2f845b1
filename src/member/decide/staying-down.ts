import { isPromotable } from '../../domain/operations/spec.js';
import type { SharedState } from '../shared.js';

/**
 * Whether a primary that has handed over may put off its restart while clients wait. It may not if it must return as the
 * primary, if commits may wait for it, or if no other standby could protect the new primary.
 * @param streamed the standbys that were streaming until the shutdown
 */
export function mayStayDown(
  member: string,
  { coordination, trusted }: Pick<SharedState, 'coordination' | 'trusted'>,
  isStrict: boolean,
  streamed: readonly string[],
): boolean {
  if (coordination === undefined || trusted === undefined) return false;
  const { moves, reports, spec } = coordination;
  if (moves.length > 0) return true;
  if (trusted.primary === member || isStrict) return false;
  return reports
    .filter(({ name }) => streamed.includes(name) && name !== trusted.primary)
    .some(({ name, state, unfit }) => state === 'standby' && unfit === undefined && isPromotable(spec, name));
}

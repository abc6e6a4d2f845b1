import { end, refuseAbsent, step, wait, type Planner } from '../planning.js';
import { until } from '../../domain/problems/operations/outcomes.js';

/**
 * `pgcm import`. Whichever member is the primary does the work (see import/keeper.ts), because a switch needs the same
 * connections before and during its pause. That member adds the steps, and leaves the result as the last phase.
 */
export const importing: Planner<'import'> = {
  begin(world) {
    const { primary, reports, members } = world;
    if (primary === '') return end('refused', 'the cluster has no primary. See: pgcm status');
    if (new Set(reports.map(({ build }) => build)).size > 1)
      return end('refused', 'the members run different builds of pgcm. Complete their update first');
    // A member that is down may return with a build that knows no import. But an import that has begun must be able to end.
    const needed = world.operation.action === 'check' || world.operation.action === 'copy' ? members : [];
    return refuseAbsent(world, needed) ?? step(world, 'work', '');
  },

  work({ primary, operation: { isCancelled, waitsFor, wait: reason } }) {
    if (primary !== '') return wait(until.is(reason, 'until-primary') ? '' : waitsFor, [primary]);
    return isCancelled
      ? end('stopped', 'the cluster has no primary, so pgcm could not clean up yet. See: pgcm status')
      : wait(until('until-primary', []));
  },

  done: ({ operation }) => end('done', operation.failure),
  refused: ({ operation }) => end('refused', operation.failure),
  undone: ({ operation }) => end('undone', operation.failure),
  stopped: ({ operation }) => end('stopped', operation.failure),
  cancelled: ({ operation }) => end('cancelled', operation.failure),
};

import { movedOtherwise, untilMoved } from '../phases.js';
import { end, step, type Planner } from '../planning.js';
import { ended } from '../../domain/problems/operations/outcomes.js';

/** `pgcm failover --at TIME`. */
export const switchover: Planner<'switchover'> = {
  begin(world) {
    const { operation, primary } = world;
    if (operation.members.includes(primary)) return end('done', ended('primary-already', primary));
    if (operation.isDryRun) return end('done', ended('primary-would-move', primary));
    return step(world, 'move', '', { from: primary });
  },

  move(world) {
    const [wanted = ''] = world.operation.members;
    const next = untilMoved(world, wanted);
    if (next !== undefined) return next;
    return wanted === '' || wanted === world.primary
      ? end('done', movedOtherwise(world) ?? ended('primary-moved', world.primary))
      : end('stopped', ended('moved-elsewhere', world.primary, { wanted }));
  },
};

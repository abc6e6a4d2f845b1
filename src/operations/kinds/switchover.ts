import { moveNote, untilMoved } from '../phases.js';
import { end, step, type Planner } from '../planning.js';

/** `pgcm failover --at TIME`. */
export const switchover: Planner<'switchover'> = {
  begin(world) {
    const { operation, primary } = world;
    if (operation.members.includes(primary)) return end('done', `${primary} is already the primary`);
    if (operation.isDryRun) return end('done', `pgcm would move the primary away from ${primary}`);
    return step(world, 'move', '', { from: primary });
  },

  move(world) {
    const [wanted = ''] = world.operation.members;
    const next = untilMoved(world, wanted);
    if (next !== undefined) return next;
    return wanted === '' || wanted === world.primary
      ? end('done', moveNote(world) || `${world.primary} is the primary now`)
      : end('stopped', `${world.primary} has become the primary instead of ${wanted}. See: pgcm history`);
  },
};

import { active, answers, end, named, orders, present, problems, refuseAbsent, step } from '../planning.js';
import type { Planner } from '../planning.js';
import { restartAdvice } from '../restart-needs.js';

/** `pgcm reload`. The standbys reload first, so that a mistake in the files shows there. */
export const reload: Planner<'reload'> = {
  begin(world) {
    const standbys = present(world).filter((name) => name !== world.primary);
    const refusal = refuseAbsent(world, active(world));
    if (refusal !== undefined) return refusal;
    if (world.operation.isDryRun) {
      return end(
        'done',
        `pgcm would reload ${named([...standbys, world.primary])}. Clients would notice nothing`,
      );
    }
    const text = standbys.length === 0 ? '' : `reloading ${named(standbys)}`;
    return step(world, 'standbys', text, { orders: orders(world, 'reload', standbys) });
  },

  standbys(world) {
    if (problems(world) !== '') return end('stopped', `${problems(world)}. The primary has not reloaded`);
    const { primary } = world;
    const others = present(world).filter((name) => name !== primary);
    return step(world, 'primary', `reloading ${primary}`, {
      orders: [...orders(world, 'reload', [primary]), ...orders(world, 'look', others)],
    });
  },

  primary(world) {
    if (problems(world) !== '') return end('stopped', problems(world));
    const members = named(answers(world).map(({ member }) => member));
    return end('done', `PostgreSQL has reloaded its configuration on ${members}${restartAdvice(world)}`);
  },
};

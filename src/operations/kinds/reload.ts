import { active, answers, end, endIfFailed, failureOf, named, orders, present, step } from '../planning.js';
import { refuseAbsent, type Planner } from '../planning.js';
import { pendingSettings } from '../restart-needs.js';
import { ended } from '../../domain/problems/operations/outcomes.js';

/** `pgcm reload`. The standbys reload first, so that a mistake in the files shows there. */
export const reload: Planner<'reload'> = {
  begin(world) {
    const standbys = present(world).filter((name) => name !== world.primary);
    const refusal = refuseAbsent(world, active(world));
    if (refusal !== undefined) return refusal;
    if (world.operation.isDryRun) return end('done', ended('would-reload', [...standbys, world.primary]));
    const text = standbys.length === 0 ? '' : `reloading ${named(standbys)}`;
    return step(world, 'standbys', text, { orders: orders(world, 'reload', standbys) });
  },

  standbys(world) {
    const why = failureOf(world);
    if (why !== undefined) return end('stopped', ended('reload-failed-on-standbys', why.hosts, { why }));
    const { primary } = world;
    const others = present(world).filter((name) => name !== primary);
    return step(world, 'primary', `reloading ${primary}`, {
      orders: [...orders(world, 'reload', [primary]), ...orders(world, 'look', others)],
    });
  },

  primary(world) {
    const members = answers(world).map(({ member }) => member);
    return (
      endIfFailed(world, 'stopped') ??
      end('done', ended('reloaded', members, { pending: pendingSettings(world) }))
    );
  },
};

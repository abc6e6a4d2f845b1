import { active, end, has, named, orders, present, problems, refuseAbsent, step } from '../planning.js';
import type { Planner, World } from '../planning.js';

/** `pgcm backup setup`: each member proves that it can use the repository. Then the spec is changed as usual. */
export const backupSetup: Planner = {
  begin(world) {
    const todo = present(world);
    const text = `testing the repository from ${named(todo)}`;
    return (
      refuseAbsent(world, active(world)) ??
      step('write', text, { todo, orders: orders(world, 'write-probe', todo) })
    );
  },

  write(world) {
    if (problems(world) !== '') return cleanUp(world);
    return step('read', '', { orders: orders(world, 'read-probes', world.operation.todo) });
  },

  read: cleanUp,

  clean(world) {
    const failure = world.operation.failure || problems(world);
    if (failure !== '') return end('refused', failure);
    const change = {
      kind: 'configure',
      phase: 'begin',
      to: '',
      todo: [],
      orders: orders(world, 'look', present(world)),
    };
    return { kind: 'step', text: 'every member can write, read and delete in the repository', change };
  },
};

function cleanUp(world: World): ReturnType<Planner['begin']> {
  const failure = problems(world);
  // The member in `to` also prepares the repository for this cluster.
  const to = failure !== '' || has(world, 'dry-run') ? '' : world.primary;
  return step('clean', '', { failure, to, orders: orders(world, 'end-probe', world.operation.todo) });
}

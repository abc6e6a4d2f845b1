import { describeToolOptions } from '../../domain/backup/backup-options.js';
import { restartFlag } from '../../domain/operations/operation.js';
import {
  active,
  answers,
  end,
  has,
  named,
  orders,
  present,
  problems,
  refuseAbsent,
  step,
} from '../planning.js';
import type { Planner, World } from '../planning.js';

/** `pgcm backup setup`: each member proves that it can use the repository. Then the spec is changed as usual. */
export const backupSetup: Planner = {
  begin(world) {
    if (changesRetention(world)) return store(world, '');
    const todo = present(world);
    const text = `testing the repository from ${named(todo)}`;
    return (
      refuseAbsent(world, active(world)) ??
      step('write', text, { todo, orders: orders(world, 'write-probe', todo) })
    );
  },

  write(world) {
    const lines = answers(world).flatMap(({ member, warnings = [] }) =>
      warnings.map((text) => `Warning: ${member}: ${text}`),
    );
    if (problems(world) !== '') return { ...cleanUp(world), lines };
    return { ...step('read', '', { orders: orders(world, 'read-probes', world.operation.todo) }), lines };
  },

  read: cleanUp,

  clean(world) {
    const failure = world.operation.failure || problems(world);
    if (failure !== '') return end('refused', failure);
    return store(world, 'every member can write, read and delete in the repository');
  },
};

/** A new retention for the repository in use needs no test. A full repository would fail it, and so stay full. */
function changesRetention({ spec: { backup: before }, operation }: World): boolean {
  const after = operation.proposal?.backup;
  return (
    before?.isOn === true &&
    before.repository === after?.repository &&
    describeToolOptions(before.toolOptions) === describeToolOptions(after.toolOptions) &&
    (before.keep !== after.keep || before.isKeepUnconfirmed !== after.isKeepUnconfirmed)
  );
}

function store(world: World, text: string): ReturnType<Planner['begin']> {
  const change = {
    kind: 'configure',
    phase: 'begin',
    to: '',
    todo: [],
    // An earlier setup may have stored this setting, and stopped before the restart.
    flags: [...world.operation.flags, restartFlag('archive_mode')],
    orders: orders(world, 'look', present(world)),
  };
  return { kind: 'step', text, change };
}

function cleanUp(world: World): ReturnType<Planner['begin']> {
  const failure = problems(world);
  // The member in `to` also prepares the repository for this cluster.
  const to = failure !== '' || has(world, 'dry-run') ? '' : world.primary;
  return step('clean', '', { failure, to, orders: orders(world, 'end-probe', world.operation.todo) });
}

// These mistakes must not compile. The build fails if one of them does. Nothing here runs.
import type { Wish } from '../../src/cli/operations/request.js';
import { step, type Planner, type WorldOf } from '../../src/operations/planning.js';

export function mistakes(world: WorldOf<'rebuild'>, planner: Planner<'rebuild'>): unknown[] {
  const wish = { kind: 'rebuild', summary: '', isForced: false, usesBackup: false } as const;
  const { copy: _copy, ...incomplete } = planner;
  return [
    step(world, 'copy', '', { spared: 'a' }),
    // @ts-expect-error a misspelt phase
    step(world, 'cpoy', ''),
    // @ts-expect-error a phase of another kind
    step(world, 'swap', ''),
    // @ts-expect-error progress of another kind
    step(world, 'copy', '', { spared: 'a', lowers: true }),
    // @ts-expect-error a step that ends a dry run
    step(world, 'copy', '', { spared: 'a', isDryRun: false }),
    // @ts-expect-error a misspelt flag
    world.operation.isDryrun,
    // @ts-expect-error a flag of another kind
    world.operation.isOneWay,
    { ...wish, discardsData: true } satisfies Wish,
    // @ts-expect-error a misspelt flag in a request
    { ...wish, discardData: true } satisfies Wish,
    // @ts-expect-error a phase without a function
    incomplete satisfies Planner<'rebuild'>,
  ];
}

import { restartFlag } from '../domain/operations/operation.js';
import { answerOf, answers, has, named, type World } from './planning.js';

/** What the members' answers say about restarts. */

export const lowersLimits = (world: World): boolean =>
  (answerOf(world, world.primary)?.lowered.length ?? 0) > 0;

/** A change with the flag `restart` restarts a member only for one of its own settings. */
export const isAskedFor = (world: World, setting: string): boolean =>
  has(world, restartFlag(setting)) || has(world, restartFlag());

/** A standby cannot use a lower limit until the primary does. */
export function needingRestart(world: World): readonly string[] {
  const counts = (name: string): boolean => !has(world, 'restart') || isAskedFor(world, name);
  return answers(world)
    .filter(
      ({ member, pending, lowered, isOldProgram }) =>
        pending.some(counts) ||
        (isOldProgram && !has(world, 'restart')) ||
        (lowered.some(counts) && (member === world.primary || !lowersLimits(world))),
    )
    .map(({ member }) => member);
}

export const pendingSettings = (world: World): readonly string[] =>
  [...new Set(answers(world).flatMap(({ pending, lowered }) => [...pending, ...lowered]))].sort();

/** A sentence to append to a message, or ''. */
export function restartAdvice(world: World): string {
  const settings = pendingSettings(world);
  if (settings.length === 0) return '';
  return `. A restart is needed for ${named(settings)}. Run: pgcm restart --pending`;
}

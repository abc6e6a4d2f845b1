import { answerOf, answers, named, type World } from './planning.js';

/** What the members' answers say about restarts. */

export const lowersLimits = (world: World): boolean =>
  (answerOf(world, world.primary)?.lowered.length ?? 0) > 0;

/** A standby cannot use a lower limit until the primary does. */
export function needingRestart(world: World): readonly string[] {
  return answers(world)
    .filter(
      ({ member, pending, lowered, isOldProgram }) =>
        pending.length > 0 ||
        isOldProgram ||
        (lowered.length > 0 && (member === world.primary || !lowersLimits(world))),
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

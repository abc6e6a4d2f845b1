import { answerOf, answers, type World, type WorldOf } from './planning.js';
import type { Coordination, MemberReport } from '../domain/cluster/coordination.js';
import { running } from '../domain/operations/operation.js';
import { allowsRestart } from '../domain/operations/requests.js';

/** What the members' answers say about restarts. */

export const lowersLimits = (world: World): boolean =>
  (answerOf(world, world.primary)?.lowered.length ?? 0) > 0;

/** Whether the restart began as a change of settings, and not as `pgcm restart`. */
export const followsChange = ({ operation }: WorldOf<'restart'>): boolean => operation.restartsFor !== 'none';

/** A standby cannot use a lower limit until the primary does. */
export function needingRestart(world: WorldOf<'restart'>): readonly string[] {
  const { restartsFor } = world.operation;
  // A change with --restart restarts a member only for one of its own settings.
  const counts = (name: string): boolean => !followsChange(world) || allowsRestart(restartsFor, name);
  return answers(world)
    .filter(
      ({ member, pending, lowered, isOldProgram }) =>
        pending.some(counts) ||
        (isOldProgram && !followsChange(world)) ||
        (lowered.some(counts) && (member === world.primary || !lowersLimits(world))),
    )
    .map(({ member }) => member);
}

export const pendingSettings = (world: World): readonly string[] =>
  [...new Set(answers(world).flatMap(({ pending, lowered }) => [...pending, ...lowered]))].sort();

/** Whether this standby is the next that a restart will stop, and the one before it is back. */
export function restartsNext(known: Coordination | undefined, member: string): boolean {
  const operation = running(known?.operations);
  const reportOf = (name: string): MemberReport | undefined =>
    known?.reports.find((one) => one.name === name);
  if (operation?.kind !== 'restart' || reportOf(member)?.state !== 'standby') return false;
  const { phase, spared, todo, orders } = operation;
  const { answer, streams = false } = reportOf(spared) ?? {};
  const hasStopped = phase === 'standby' && answer !== undefined && answer.order === orders[0]?.id;
  if (phase === 'spare' || (phase === 'standby' && !hasStopped)) return spared === member;
  return (phase === 'next' || (hasStopped && streams)) && todo.find((name) => name !== spared) === member;
}

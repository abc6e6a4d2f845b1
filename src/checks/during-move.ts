import { nextHosts, type MoveIn, isUnderWay } from '../domain/move/move-in.js';
import { levelOf } from '../domain/checks/finding-kinds.js';
import { asNotice, under, type Finding } from '../domain/checks/finding.js';
import { circumstance, statusFinding } from '../domain/problems/judge/findings.js';

/**
 * During `pgcm move-in` or `pgcm move-back`, most problems are part of the move, and their usual advice would disturb it.
 * So the move comes first, and has the only advice.
 * @param isNativeHost whether this host is configured for a native cluster
 */
export function duringMove(
  all: readonly Finding[],
  move: MoveIn | undefined,
  isNativeHost: boolean,
): readonly Finding[] {
  if (move === undefined) return all;
  const next = nextHosts(move);
  if (next.length > 0) {
    const moving = statusFinding('move-unfinished', [], { direction: move.direction, names: next });
    if (!isUnderWay(move)) return [asNotice(moving), ...all];
    return [
      moving,
      ...all.map((one) => (levelOf(one) === 'note' ? one : under(circumstance('under-move', []), one))),
    ];
  }
  if (move.direction === 'back' || isNativeHost) return all;
  return [...all.filter((one) => levelOf(one) !== 'unknown'), statusFinding('host-left-by-move', [])];
}

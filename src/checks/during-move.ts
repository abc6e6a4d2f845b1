import { nextHosts, type MoveIn, isUnderWay } from '../domain/move/move-in.js';
import { levelOf } from '../domain/checks/verdict.js';
import { asNotice, finding, type Finding } from '../domain/checks/finding.js';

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
    const command = `pgcm move-${move.direction}`;
    const moving = finding(
      'moving',
      '',
      `${command} has not finished`,
      `run ${command} on ${next.join(' and ')}`,
    );
    if (!isUnderWay(move)) return [asNotice(moving), ...all];
    return [moving, ...all.map((one) => (levelOf(one) === 'note' ? one : { ...one, wayOut: '' }))];
  }
  if (move.direction === 'back' || isNativeHost) return all;
  const text = 'the cluster has become a native one, and this host cannot ask its members';
  const gap = finding('not-known', '', text, 'run pgcm status on a database host');
  return [...all.filter((one) => levelOf(one) !== 'unknown'), gap];
}

import { nextHosts, type MoveIn } from '../domain/move/move-in.js';
import { describeFinding } from './findings/finding.js';
import type { ClusterStatus, Problem } from './status.js';

/**
 * During `pgcm move-in` or `pgcm move-back`, most problems are part of the move, and their usual advice would disturb it.
 * So the move comes first, and has the only advice.
 * @param isNativeHost whether this host is configured for a native cluster
 */
export function duringMove(
  status: ClusterStatus,
  move: MoveIn | undefined,
  isNativeHost: boolean,
): ClusterStatus {
  if (move === undefined) return status;
  const next = nextHosts(move);
  const withoutAdvice = (problems: readonly Problem[]): readonly Problem[] =>
    problems.map((one) => ({ ...one, wayOut: '' }));
  if (next.length > 0) {
    const command = `pgcm move-${move.direction}`;
    const [text, wayOut] = [`${command} has not finished`, `run ${command} on ${next.join(' and ')}`];
    const moving = { kind: 'moving', subject: '', text, wayOut };
    // Two members are a cluster, and the missing host may be lost for good.
    if (move.direction === 'in' && move.members.filter(({ isSetUp }) => isSetUp).length > 1)
      return { ...status, notes: [describeFinding(moving), ...status.notes] };
    const problems = [moving, ...withoutAdvice(status.problems)];
    return { ...status, problems, wrong: problems.map(describeFinding), gaps: withoutAdvice(status.gaps) };
  }
  if (move.direction === 'back' || isNativeHost) return status;
  const text = 'the cluster has become a native one, and this host cannot ask its members';
  const gap = { kind: 'unknown', subject: '', text, wayOut: 'run pgcm status on a database host' };
  return { ...status, gaps: [gap], unknown: [text] };
}

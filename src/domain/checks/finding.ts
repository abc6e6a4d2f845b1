import { oneLine } from '../one-line.js';
import type { Problem } from '../problems/problem.js';
import { rowOf, type FindingKind } from './finding-kinds.js';

/** A problem that a check has found, for `pgcm status` or for a switchover. */
export interface Finding extends Problem {
  /** `forbids` refuses a switchover, and `overridable` does so without --force. A `notice` is never a problem. */
  readonly weight: 'forbids' | 'overridable' | 'notice';
  readonly kind: FindingKind;
  /** The `hosts`, as they are shown. */
  readonly subject: string;
  /** What makes `wayOut` differ from the usual advice, such as a promotion that is under way. */
  readonly circumstance?: Problem;
  /** Only for the kind `operation`: whether the operation runs now, and does not just wait. */
  readonly isRunning?: boolean;
}

/** A finding with the full weight of its kind. src/checks/findings/all.ts lowers it where the table says so. */
export function weighed(problem: Problem, kind: FindingKind): Finding {
  const { status = 'note', switchover = 'notice' } = rowOf(kind);
  const weight =
    switchover === 'loss' || (switchover === 'notice' && status !== 'note') ? 'forbids' : switchover;
  const subject = problem.hosts.join(', ');
  return { ...problem, weight: weight === 'target' ? 'overridable' : weight, kind, subject };
}

/** The finding, with the advice of its circumstance. */
export const under = (circumstance: Problem, found: Finding): Finding => ({
  ...found,
  circumstance,
  wayOut: circumstance.wayOut,
});

/** Whether the finding names data that a move of the primary loses, or may lose. */
export const isLoss = ({ kind }: Finding): boolean => rowOf(kind).switchover === 'loss';

export const asNotice = (found: Finding): Finding => ({ ...found, weight: 'notice' });

/**
 * Formats the finding as a single line. The text can quote input from a database client, such as an SQL statement. If
 * pgcm printed the line breaks in this input, the client could forge lines in pgcm's output.
 */
export function describeFinding({
  subject,
  text,
  wayOut,
}: Pick<Finding, 'subject' | 'text' | 'wayOut'>): string {
  const what = subject === '' ? text : `${subject}: ${text}`;
  return oneLine(wayOut === '' ? what : `${what} (${wayOut})`);
}

/**
 * Like `describeFinding`, but the line starts with the finding's severity (`weight`). If --force was given (`forced`),
 * an overridable finding does not block the switchover, so it is shown without `wayOut`.
 */
export function describeWeighed(found: Finding, forced: boolean): string {
  return forced && found.weight === 'overridable'
    ? `overridden by --force: ${describeFinding({ ...found, wayOut: '' })}`
    : `${found.weight}: ${describeFinding(found)}`;
}

import { oneLine } from '../../domain/one-line.js';
import type { Finding } from '../../domain/switchover.js';

/**
 * Creates a finding: a problem or notice that a check reports. `subject` is the node, member or proxy, or empty for the
 * whole cluster. `wayOut` tells the administrator how to fix the problem.
 */
type Maker = (kind: string, subject: string, text: string, wayOut: string) => Finding;

const maker =
  (weight: Finding['weight']): Maker =>
  (kind, subject, text, wayOut) => ({ weight, kind, subject, text, wayOut });

/** A switchover is not safe or not possible now. No option overrides this finding. */
export const forbids = maker('forbids');

/** Clients could wait long or see errors. --force overrides this finding. */
export const overridable = maker('overridable');

/** This finding is for information only. */
export const notice = maker('notice');

/**
 * Formats the finding as a single line. Line breaks are removed, because a part of the text may come from a client, for
 * example an SQL statement. With line breaks, a client could forge lines of pgcm's output.
 */
export function describeFinding({ subject, text, wayOut }: Finding): string {
  const what = subject === '' ? text : `${subject}: ${text}`;
  return oneLine(wayOut === '' ? what : `${what} (${wayOut})`);
}

/**
 * @param forced whether --force was given. With --force, an overridable finding is shown without `wayOut`, because the
 * finding does not stop the switchover.
 */
export function describeWeighed(finding: Finding, forced: boolean): string {
  return forced && finding.weight === 'overridable'
    ? `overridden by --force: ${describeFinding({ ...finding, wayOut: '' })}`
    : `${finding.weight}: ${describeFinding(finding)}`;
}

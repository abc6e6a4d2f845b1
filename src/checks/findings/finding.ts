import { oneLine } from '../../domain/one-line.js';
import type { Finding } from '../../domain/cluster/switchover.js';

/**
 * Creates a finding: a problem or notice that a check reports. `subject` names the affected node, member or proxy. It
 * is empty if the finding concerns the whole cluster. `wayOut` tells the administrator how to fix the problem.
 */
type Maker = (kind: string, subject: string, text: string, wayOut: string) => Finding;

const maker =
  (weight: Finding['weight']): Maker =>
  (kind, subject, text, wayOut) => ({ weight, kind, subject, text, wayOut });

/** Creates a finding that blocks a switchover as unsafe or impossible. No option overrides it. */
export const forbids = maker('forbids');

/** Creates a finding that blocks a switchover because clients could stall or see errors. --force overrides it. */
export const overridable = maker('overridable');

/** Creates a finding that is for information only. */
export const notice = maker('notice');

/**
 * Formats the finding as a single line. The text can quote input from a database client, such as an SQL statement. If
 * pgcm printed the line breaks in this input, the client could forge lines in pgcm's output.
 */
export function describeFinding({ subject, text, wayOut }: Omit<Finding, 'weight'>): string {
  const what = subject === '' ? text : `${subject}: ${text}`;
  return oneLine(wayOut === '' ? what : `${what} (${wayOut})`);
}

/**
 * Like `describeFinding`, but the line starts with the finding's severity (`weight`). If --force was given (`forced`),
 * an overridable finding does not block the switchover, so it is shown without `wayOut`.
 */
export function describeWeighed(finding: Finding, forced: boolean): string {
  return forced && finding.weight === 'overridable'
    ? `overridden by --force: ${describeFinding({ ...finding, wayOut: '' })}`
    : `${finding.weight}: ${describeFinding(finding)}`;
}

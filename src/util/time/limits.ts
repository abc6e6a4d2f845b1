import type { Milliseconds } from '../../domain/time.js';
import { formatDuration } from '../../domain/spans.js';

/**
 * Lets a message about a timeout name the option that changes it. The same code often runs with a fixed limit too, or in
 * a command without that option. So a name appears only if the running command confirms it.
 */

export type TimeoutOption = `${string}-timeout`;

/** A time limit. A plain number is one that no option changes. `source` tells the user what changes it. */
export type Limit = Milliseconds | { readonly span: Milliseconds; readonly source: string };

let values: ReadonlyMap<string, unknown> = new Map();
let chosen: ReadonlySet<string> = new Set();

/** Call this once, with the options that the running command has, and the names that the administrator has set. */
export function nameLimitsOf(options: ReadonlyMap<string, unknown>, set: Iterable<string> = []): void {
  values = options;
  chosen = new Set(set);
}

/** Whether a flag, a variable or the file sets this option. */
export const isChosenLimit = (option: TimeoutOption): boolean => chosen.has(option);

/** Whether the running command has this option, and nobody has set it. */
export const isDefaultLimit = (option: TimeoutOption): boolean => values.has(option) && !chosen.has(option);

/** For a limit that may be the value of one of these options. */
export function setBy(span: Milliseconds, ...options: readonly TimeoutOption[]): Limit {
  const option = options.find((name) => values.get(name) === span);
  return option === undefined ? span : { span, source: option };
}

/** For a limit that is calculated from this option. */
export function growsWith(span: Milliseconds, option: TimeoutOption | undefined): Limit {
  if (option === undefined || !values.has(option)) return span;
  return { span, source: values.get(option) === span ? option : `depends on ${option}` };
}

export const spanOf = (limit: Limit): Milliseconds => (typeof limit === 'number' ? limit : limit.span);

/** For example: `3s (etcd-timeout)`. */
export function describeLimit(limit: Limit): string {
  const span = formatDuration(Math.round(spanOf(limit)));
  return typeof limit === 'number' ? span : `${span} (${limit.source})`;
}

/**
 * Calculates with time limits. Pass a limit on whole, and take its span only for a timer or a comparison. A message about
 * the timeout can then name the option that changes it.
 */
import { formatDuration } from '../../domain/spans.js';
import type { Limit, Milliseconds } from '../../domain/time.js';

export function spanOf(limit: Limit): Milliseconds {
  return typeof limit === 'number' ? limit : limit.span;
}

export function adapts(limit: Limit): boolean {
  return typeof limit !== 'number' && limit.adapts;
}

/** Returns a limit of `span` that depends on the same option as `limit`. */
export function withSpan(limit: Limit, span: Milliseconds): Limit {
  if (typeof limit === 'number') return span;
  return span === limit.span ? limit : { ...limit, span, isDerived: true };
}

export function extendedBy(limit: Limit, extra: Milliseconds): Limit {
  return withSpan(limit, spanOf(limit) + extra);
}

export function multipliedBy(limit: Limit, factor: number): Limit {
  return withSpan(limit, spanOf(limit) * factor);
}

/** For example: `5s`, `3s (etcd-timeout)` or `6s (depends on etcd-timeout)`. */
export function describeLimit(limit: Limit): string {
  const span = formatDuration(Math.round(spanOf(limit)));
  if (typeof limit === 'number') return span;
  return `${span} (${limit.isDerived ? 'depends on ' : ''}${limit.option})`;
}

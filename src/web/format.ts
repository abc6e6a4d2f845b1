import type { Milliseconds } from '../domain/time.js';
import { formatAge, formatSpan } from '../domain/spans.js';

/** For example `80 ms`, `2.7 s` or `3 h`. */
export function formatElapsed(span: Milliseconds): string {
  return span < 10_000 ? formatSpan(span) : formatAge(span);
}

export function counted(count: number, one: string, many = `${one}s`): string {
  return `${count.toLocaleString('en')} ${count === 1 ? one : many}`;
}

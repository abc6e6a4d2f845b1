import { PgcmError } from '../errors.js';
import { formatPosition, parsePosition } from '../replication/wal-position.js';

/** Where a restore ends. */
export type Target =
  | { readonly kind: 'end' }
  /** `micros` are the microseconds after `time`, from 0 to 999. */
  | { readonly kind: 'time'; readonly time: Date; readonly micros?: number }
  | { readonly kind: 'position'; readonly position: bigint }
  | { readonly kind: 'point'; readonly name: string };

/** The form in which an operation stores a target. */
export function targetText(target: Target): string {
  if (target.kind === 'end') return 'end:';
  if (target.kind === 'time') return `time:${describeTarget(target)}`;
  return target.kind === 'point' ? `point:${target.name}` : `position:${formatPosition(target.position)}`;
}

/** @throws PgcmError `invalid-answer` */
export function targetFrom(text: string): Target {
  const [, kind, value = ''] = /^(\w+):(.*)$/.exec(text) ?? [];
  const [time, position] = [new Date(value), parsePosition(value)];
  if (kind === 'end') return { kind };
  if (kind === 'point') return { kind, name: value };
  if (kind === 'time' && !Number.isNaN(time.getTime()))
    return { kind, time, micros: Number(/\.\d{3}(\d{3})Z$/.exec(value)?.[1] ?? 0) };
  if (kind === 'position' && position !== undefined) return { kind, position };
  throw new PgcmError('invalid-answer', `${JSON.stringify(text)} is not the target of a restore`);
}

export function describeTarget(target: Target): string {
  if (target.kind === 'end') return 'the end of the archive';
  if (target.kind === 'time')
    return target.time
      .toISOString()
      .replace('Z', target.micros ? `${String(target.micros).padStart(3, '0')}Z` : 'Z');
  return target.kind === 'point'
    ? `the restore point ${JSON.stringify(target.name)}`
    : `the LSN ${formatPosition(target.position)}`;
}

/** With this value of --to, a follower takes over without more WAL. That works after a gap, and without the repository. */
export const AS_REPLAYED = 'replayed';

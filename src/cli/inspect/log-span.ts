import { quote } from '../../domain/address.js';
import { DAY } from '../../domain/backup/backup.js';
import { PgcmError } from '../../domain/errors.js';
import type { LogSpan } from '../../domain/observation/logs.js';
import { parseDuration } from '../../util/text/durations.js';
import type { Reading } from '../../util/text/reading.js';
import { instantOf, parseTime } from '../../util/text/times.js';
import { localZone } from '../../util/text/zones.js';

/** Reads --since and --until. @throws PgcmError `usage` */
export function parseSpan(given: { readonly since: string; readonly until: string }, now: Date): LogSpan {
  const since = Math.max(0, pastTime('--since', given.since, now));
  // The clock of another member may be ahead.
  const until = given.until === '' ? now.getTime() + DAY : pastTime('--until', given.until, now);
  if (since > Math.min(until, now.getTime()))
    throw new PgcmError('usage', `--since ${quote(given.since)} must be in the past, and before --until`);
  return { since, until };
}

/** A time without a zone is local, and one without a date is its last occurrence. */
function pastTime(option: string, text: string, now: Date): number {
  const ago = parseDuration(text.replace(/^-/, ''));
  if (ago.ok && !text.startsWith('+')) return now.getTime() - ago.value;
  const valueOf = <T>(reading: Reading<T> | undefined): T => {
    if (reading?.ok === true) return reading.value;
    const why =
      reading?.why ?? `${quote(text)} is not a time. Write it like 10m, 03:00 or "2030-01-31 03:00"`;
    throw new PgcmError('usage', `${option}: ${why}`);
  };
  const read = valueOf(parseTime(text, now));
  if ('time' in read) return read.time.getTime();
  const zone = read.zone ?? localZone;
  const shown = now.getTime() + zone(now.getTime());
  const today = shown - (shown % DAY);
  return valueOf(
    instantOf(read, read.day ?? (today + read.clock <= shown ? today : today - DAY), zone),
  ).time.getTime();
}

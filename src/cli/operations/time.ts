import { quote } from '../../domain/address.js';
import { DAY } from '../../domain/backup/backup.js';
import { PgcmError } from '../../domain/errors.js';
import type { Reading } from '../../util/text/reading.js';
import { instantOf, localTime, parseTime, type Instant, type WallTime } from '../../util/text/times.js';
import { localZone } from '../../util/text/zones.js';

/**
 * Reads the value of --at. A time without a zone is local, and one without a date is its next occurrence.
 * @throws PgcmError `usage`
 */
export function parseStart(text: string, now: Date): Date {
  const typed = parseTime(text, now);
  if (typed === undefined) {
    const forms = '03:00, "2030-01-31 03:00", 2030-01-31T03:00+01:00 or +30m';
    throw new PgcmError('usage', `--at: ${quote(text)} is not a time. Write it like ${forms}`);
  }
  const read = valueOf(typed);
  const { time } = 'time' in read ? read : valueOf(next(read, now.getTime()));
  if (time > now) return time;
  throw new PgcmError('usage', `--at: ${localTime(time)} is in the past. It is ${localTime(now)} now`);
}

function next(wall: WallTime, now: number): Reading<Instant> {
  const zone = wall.zone ?? localZone;
  const shown = now + zone(now);
  const today = shown - (shown % DAY);
  return instantOf(wall, wall.day ?? (today + wall.clock > shown ? today : today + DAY), zone);
}

function valueOf<T>(reading: Reading<T>): T {
  if (reading.ok) return reading.value;
  throw new PgcmError('usage', `--at: ${reading.why}`);
}

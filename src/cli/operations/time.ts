import { duration } from '../../config/kinds.js';
import { quote } from '../../domain/address.js';
import { PgcmError } from '../../domain/errors.js';

const TIME = /^(?:(\d{4}-\d\d-\d\d)[T ])?(\d\d?):(\d\d)(:\d\d)? ?(Z|[+-]\d\d:\d\d)?$/i;

/**
 * Reads the value of --at. A time without a zone is local, and one without a date is its next occurrence.
 * @throws PgcmError `usage`
 */
export function parseTime(text: string, now: Date): Date {
  const time = read(text.trim(), now);
  if (time === undefined || Number.isNaN(time.getTime())) {
    const forms = '03:00, "2030-01-31 03:00", 2030-01-31T03:00+01:00 or +30m';
    throw new PgcmError('usage', `--at: ${quote(text)} is not a time. Write it like ${forms}`);
  }
  if (time > now) return time;
  throw new PgcmError('usage', `--at: ${localTime(time)} is in the past. It is ${localTime(now)} now`);
}

function read(text: string, now: Date): Date | undefined {
  if (text.startsWith('+')) {
    const span = duration().read(text.slice(1));
    return span.ok ? new Date(now.getTime() + span.value) : undefined;
  }
  const [, day, hours = '', minutes = '', seconds = ':00', zone = ''] = TIME.exec(text) ?? [];
  if (hours === '' || (day === undefined && zone !== '')) return undefined;
  const on = (date: string): Date =>
    new Date(`${date}T${hours.padStart(2, '0')}:${minutes}${seconds}${zone.toUpperCase()}`);
  // JavaScript would take 30 February for a day in March.
  if (day !== undefined) return new Date(day).getUTCDate() === Number(day.slice(8)) ? on(day) : undefined;
  const today = on(localTime(now).slice(0, 10));
  const tomorrow = new Date(now.getFullYear(), now.getMonth(), now.getDate() + 1, 12);
  return today > now ? today : on(localTime(tomorrow).slice(0, 10));
}

/** Such as `2030-01-31 03:00:00 +01:00`. */
export function localTime(time: Date): string {
  const east = -time.getTimezoneOffset();
  const clock = new Date(time.getTime() + east * 60_000).toISOString().slice(0, 19).replace('T', ' ');
  return `${clock} ${east < 0 ? '-' : '+'}${new Date(Math.abs(east) * 60_000).toISOString().slice(11, 16)}`;
}

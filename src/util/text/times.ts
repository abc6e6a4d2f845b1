import { quote } from '../../domain/address.js';
import type { Milliseconds } from '../../domain/time.js';
import { parseDuration } from './durations.js';
import { right, wrong, type Reading } from './reading.js';
import { formatOffset, instantsOf, localZone, parseZone, type TimeZone } from './zones.js';

/** A point in time, as exact as PostgreSQL has it. */
export interface Instant {
  readonly time: Date;
  /** The microseconds after `time`, from 0 to 999. */
  readonly micros: number;
}

/** What a calendar and a clock show. Each command decides what a missing date or zone means. */
export interface WallTime {
  /** The date's midnight, counted as if it were UTC. */
  readonly day: number | undefined;
  readonly clock: Milliseconds;
  readonly micros: number;
  readonly zone: TimeZone | undefined;
}

const WEEKDAYS = ['Sunday', 'Monday', 'Tuesday', 'Wednesday', 'Thursday', 'Friday', 'Saturday'];
const MONTHS = 'January February March April May June July August September October November December'.split(
  ' ',
);

/** The T of ISO 8601, or a blank, comes before it. The hours of an offset follow a sign. */
const CLOCK = /(?:^|\s|(?<=\d)T)(\d\d?):(\d\d)(?::(\d\d)(?:[.,](\d+))?)?(?![\d:.])(?: ?([AP])M\b)?/i;

/**
 * Reads a time as psql, PostgreSQL's log, `date` and systemd print it, or `10 minutes ago`, `+30min` or `@1893456000`.
 * @returns undefined if the text does not look like a time at all
 */
export function parseTime(given: string, now: Date): Reading<Instant | WallTime> | undefined {
  const text = given.trim();
  const [, ahead, back] = /^(?:(?:\+|in )(.+)|(.+) ago)$/i.exec(text) ?? [];
  if (ahead !== undefined) return shifted(now.getTime(), 1, ahead);
  // Whole seconds, so that the time is short to print and to type again.
  if (back !== undefined) return shifted(now.getTime() - now.getMilliseconds(), -1, back);
  const [, epoch, digits = ''] = /^@(\d{1,11})(?:\.(\d+))?$/.exec(text) ?? [];
  if (epoch !== undefined) {
    const [ms, micros] = fractionOf(digits);
    return right({ time: new Date(Number(epoch) * 1_000 + ms), micros });
  }
  const reading = wallTime(text);
  return reading?.ok === false ? wrong(`${quote(text)} is not a time: ${reading.why}`) : reading;
}

function shifted(from: number, sign: 1 | -1, text: string): Reading<Instant> | undefined {
  const span = parseDuration(text);
  if (!span.ok) return span;
  const time = new Date(from + sign * span.value);
  return time.getTime() >= 0 && time.getFullYear() <= 9999 ? right({ time, micros: 0 }) : undefined;
}

/** PostgreSQL counts microseconds, so further digits cannot change what comes before a time. */
function fractionOf(digits: string): readonly [Milliseconds, micros: number] {
  const six = digits.padEnd(6, '0');
  return [Number(six.slice(0, 3)), Number(six.slice(3, 6))];
}

function wallTime(text: string): Reading<WallTime> | undefined {
  const found = CLOCK.exec(text);
  if (found === null)
    return /^\d{4}-\d\d-\d\d$/.test(text) ? wrong('the time of day is missing, such as 00:00') : undefined;
  const [whole, hour = '', minutes = '', seconds = '0', digits = '', half] = found;
  const hours = half === undefined ? Number(hour) : (Number(hour) % 12) + (/p/i.test(half) ? 12 : 0);
  const [ms, micros] = fractionOf(digits);
  const clock = ((hours * 60 + Number(minutes)) * 60 + Number(seconds)) * 1_000 + ms;
  const isTooLate = half === undefined ? clock > 86_400_000 : Number(hour) > 12;
  if (isTooLate || Number(minutes) > 59 || Number(seconds) > 59) return wrong('there is no such time of day');
  const wordsOf = (part: string): string[] => part.split(/[\s,]+/).filter((word) => word !== '');
  const after = wordsOf(text.slice(found.index + whole.length));
  // `date` and one of PostgreSQL's styles put the year after the time of day.
  const isYear = (word: string): boolean => /^\d{4}$/.test(word);
  const day = dayOf([...wordsOf(text.slice(0, found.index)), ...after.filter(isYear)]);
  if (!day.ok) return day;
  const zoneText = after.filter((word) => !isYear(word)).join(' ');
  const zone = zoneText === '' ? right(undefined) : parseZone(zoneText);
  if (!zone.ok) return zone;
  return right({ day: day.value, clock, micros, zone: zone.value });
}

const indexIn = (names: readonly string[], word = ''): number =>
  names.findIndex((name) => word.length >= 3 && name.toLowerCase().startsWith(word.toLowerCase()));

function dayOf(words: readonly string[]): Reading<number | undefined> {
  if (words.length === 0) return right(undefined);
  const weekday = indexIn(WEEKDAYS, words[0]);
  const text = words.slice(weekday < 0 ? 0 : 1).join(' ');
  const numbers = numbersOf(text);
  if (!numbers.ok) return numbers;
  const [year = 0, month = 0, day = 0] = numbers.value;
  const date = new Date(Date.UTC(year, month - 1, day));
  // JavaScript would take 30 February for a day in March.
  if (date.getUTCFullYear() !== year || date.getUTCMonth() !== month - 1 || date.getUTCDate() !== day)
    return wrong('there is no such date');
  if (weekday >= 0 && date.getUTCDay() !== weekday)
    return wrong(`that date is a ${WEEKDAYS[date.getUTCDay()] ?? ''}`);
  return right(date.getTime());
}

/** @returns the year, the month and the day */
function numbersOf(text: string): Reading<readonly number[]> {
  const numbers = (text.match(/\d+/g) ?? []).map(Number);
  const [first = 0, second = 0, third = 0] = numbers;
  if (/^\d{4}([-/])\d\d?\1\d\d?$/.test(text)) return right(numbers);
  if (/^\d\d?\.\d\d?\.\d{4}$/.test(text)) return right([third, second, first]);
  if (/^\d\d?([-/])\d\d?\1\d{4}$/.test(text)) {
    if (first !== second && Math.max(first, second) <= 12)
      return wrong('its day and its month can be confused. Write the date like 2030-01-31');
    return right([third, Math.min(first, second), Math.max(first, second)]);
  }
  const [, before, behind] = /^(?:([a-z]+) \d\d?|\d\d? ([a-z]+)) \d{4}$/i.exec(text) ?? [];
  const month = indexIn(MONTHS, before ?? behind) + 1;
  return month > 0 ? right([second, month, first]) : wrong('write the date like 2030-01-31');
}

/** Refuses a time that a change of the clocks has skipped or repeated. */
export function instantOf({ clock, micros }: WallTime, day: number, zone: TimeZone): Reading<Instant> {
  const [first, second] = instantsOf(day + clock, zone);
  const shown = new Date(day + clock).toISOString().slice(0, 19).replace('T', ' ');
  if (first === undefined) return wrong(`there is no ${shown} in that zone, because its clocks go forward`);
  if (second === undefined) return right({ time: new Date(first), micros });
  const offsets = [first, second].map((at) => formatOffset(zone(at))).join(' or ');
  return wrong(`${shown} occurs twice in that zone, because its clocks go back. Give the offset: ${offsets}`);
}

/** Such as `2030-01-31 03:00:00 +01:00`. With `micros`, even 0, it has the fraction of the second, if there is one. */
export function localTime(time: Date, micros?: number): string {
  const offset = localZone(time.getTime());
  const shown = new Date(time.getTime() + offset).toISOString().replace('T', ' ');
  const fraction = micros === undefined ? '' : shown.slice(19, 23) + String(micros).padStart(3, '0');
  return `${shown.slice(0, 19)}${fraction.replace(/\.?0*$/, '')} ${formatOffset(offset)}`;
}

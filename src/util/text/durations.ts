import { quote } from '../../domain/address.js';
import { toNanosecond } from '../../domain/spans.js';
import type { Milliseconds } from '../../domain/time.js';
import { right, wrong, type Reading } from './reading.js';

const UNITS: readonly (readonly [RegExp, Milliseconds])[] = [
  [/^(ns|nanoseconds?)$/i, 1e-6],
  [/^([uµμ]s|microseconds?)$/i, 1e-3],
  [/^(ms|msecs?|milliseconds?)$/i, 1],
  [/^(s|secs?|seconds?)$/i, 1_000],
  [/^(m|mins?|minutes?)$/i, 60_000],
  [/^(h|hrs?|hours?)$/i, 3_600_000],
  [/^(d|days?)$/i, 86_400_000],
  [/^(w|weeks?)$/i, 604_800_000],
];

const NUMBER = String.raw`\d+(?:\.\d*)?|\.\d+`;
const TERM = new RegExp(String.raw`(${NUMBER}) *([a-zµμ]+),? *|(\d+):([0-5]\d):([0-5]\d(?:\.\d+)?)$`, 'giy');

/** Reads a span as Go, postgresql.conf and psql write it: `1m30s`, `1min`, `14 days`, `1 day 02:00:00` or `0`. */
export function parseDuration(given: string): Reading<Milliseconds> {
  const text = given.trim().replace(/^\+/, '');
  const refusal = (why: string): Reading<never> => wrong(`${quote(given)} is not a duration: ${why}`);
  if (text === '0') return right(0);
  if (new RegExp(`^(${NUMBER})$`).test(text)) return refusal(`the unit is missing, did you mean ${text}s?`);
  if (/^\d+:\d\d$/.test(text)) return refusal('it may mean hours or minutes. Write it like 1h30m or 1m30s');
  if (/\d,\d/.test(text)) return refusal('a comma may separate decimals or thousands. Write it like 1.5h');
  let [total, length] = [0, 0];
  for (const [term, number, unit, hours, minutes, seconds] of text.matchAll(TERM)) {
    if (unit === 'M') return refusal('M may mean minutes or months. Write min for minutes');
    if (/^(mo|mons?|months?|y|yrs?|years?)$/i.test(unit ?? ''))
      return refusal('months and years differ in length. Give the number of days');
    total +=
      unit === undefined
        ? ((Number(hours) * 60 + Number(minutes)) * 60 + Number(seconds)) * 1_000
        : Number(number) * (UNITS.find(([name]) => name.test(unit))?.[1] ?? Number.NaN);
    length += term.length;
  }
  return length > 0 && length === text.length && Number.isFinite(total)
    ? right(toNanosecond(total))
    : refusal('write it like 500ms, 3s or 1m30s');
}

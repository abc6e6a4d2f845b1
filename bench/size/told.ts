/** Reads the progress that pgcm prints, and compares its time left with the truth. Pure functions. */
import { spansOf, type Sighting } from './phases.js';

export interface Told extends Sighting {
  /** Undefined for a line that only names a step. */
  readonly progress?: { readonly leftMs: number | undefined };
}

export interface Forecast {
  readonly phase: string;
  readonly ms: number;
  /** The line closest to the middle. Absent if no line in the middle half of the step has a time left. */
  readonly middle?: { readonly said_ms: number; readonly true_ms: number; readonly ratio: number };
}

/** In a shorter step, nobody needs a forecast, and the intervals between the lines would decide the result. */
const LONG_MS = 10_000;

const SPAN = String.raw`(?:\d+(?:\.\d+)? ?(?:s|min|h)\b ?)+`;
const PROGRESS = new RegExp(String.raw`^(.*?): (?:\d+ ?%|${SPAN}so far)`);
const UNITS: Readonly<Record<string, number>> = { s: 1_000, min: 60_000, h: 3_600_000 };

/** Reads a line such as `pg02: copying the data: 42 % (1.8 of 4.4 GB), 65 MB/s, 40 s left`. */
export function readLine(line: string, at: number): Told {
  const before = PROGRESS.exec(line)?.[1];
  if (before === undefined) return { at, phase: line.trim() };
  const left = new RegExp(`(${SPAN})left`).exec(line)?.[1];
  const parts = [...(left ?? '').matchAll(/([\d.]+) ?([a-z]+)/g)];
  const ms = parts.reduce((sum, [, number, unit = '']) => sum + Number(number) * (UNITS[unit] ?? 0), 0);
  // A time, a member or other columns may stand in front of the step.
  const phase =
    before
      .split(/: | {2,}/)
      .at(-1)
      ?.trim() ?? '';
  return { at, phase, progress: { leftMs: left === undefined ? undefined : ms } };
}

/** One for each long step that has shown progress. A step ends with the first line about something else. */
export function forecastsOf(lines: readonly Told[], end: number): Forecast[] {
  return spansOf(lines, end).flatMap(({ phase, from, to }): Forecast[] => {
    const own = lines.filter(({ at, progress }) => progress !== undefined && at >= from && at < to);
    const ms = Math.round(to - from);
    if (ms < LONG_MS || own.length === 0) return [];
    const distance = ({ at }: Told): number => Math.abs(at - (from + to) / 2);
    const [closest] = own
      .filter((one) => one.progress?.leftMs !== undefined && distance(one) <= ms / 4)
      .sort((one, other) => distance(one) - distance(other));
    if (closest === undefined) return [{ phase, ms }];
    const [said_ms, true_ms] = [closest.progress?.leftMs ?? 0, Math.round(to - closest.at)];
    return [{ phase, ms, middle: { said_ms, true_ms, ratio: Math.round((100 * said_ms) / true_ms) / 100 } }];
  });
}

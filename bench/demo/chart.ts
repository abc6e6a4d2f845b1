import { histogram, type Window } from '../common/measure.js';

/** An event to be shown beside the chart. */
export interface Mark {
  readonly at: number;
  readonly text: string;
}

export interface Series {
  readonly title: string;
  readonly times: readonly number[];
}

const step = 100;
const width = 24;

/**
 * Draws a text bar chart of the acknowledged writes. Each line covers 100 ms, and shows one bar per series, followed by
 * any events in that interval. Lines without writes are shown, too, so that long pauses are visible.
 */
export function chart(series: readonly Series[], window: Window, marks: readonly Mark[]): string[] {
  const counts = series.map(({ times }) => histogram(times, window, step));
  const header = `${'seconds'.padStart(9)}  ${series.map(({ title }) => title.padEnd(width + 5)).join(' ')}`;
  const rows = (counts[0] ?? []).map((_, index) => {
    const from = window.from + index * step;
    const texts = marks.filter(({ at }) => at >= from && at < from + step).map(({ text }) => text);
    const bars = counts.map((all) => bar(all[index] ?? 0, Math.max(1, ...all)));
    // The column `seconds` counts from the first mark, which is the start of `pgcm failover`.
    const label = ((from - (marks[0]?.at ?? window.from)) / 1_000).toFixed(1);
    return `${label.padStart(9)}  ${bars.join(' ')} ${texts.join(', ')}`.trimEnd();
  });
  return [header.trimEnd(), ...rows];
}

function bar(count: number, most: number): string {
  // Round up, so that a single write is visible too.
  const length = Math.ceil((count / most) * width);
  return `${String(count).padStart(4)} ${'█'.repeat(length).padEnd(width)}`;
}

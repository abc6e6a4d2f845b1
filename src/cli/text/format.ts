import { oneLine } from '../../domain/one-line.js';
import { formatShortAge } from '../../domain/spans.js';

/** Aligns rows in columns. */
export function columns(heads: readonly string[], rows: readonly (readonly string[])[]): readonly string[] {
  const all = [heads, ...rows].map((row) => row.map(plain));
  const widths = heads.map((_, at) => Math.max(...all.map((row) => row[at]?.length ?? 0)));
  return all.map((row) =>
    row
      .map((cell, at) => cell.padEnd(widths[at] ?? 0))
      .join('  ')
      .trimEnd(),
  );
}

/** Returns the text as a single line without control characters, truncated to 400 characters. */
export function plain(text: string): string {
  return plainUpTo(400, text);
}

/** Long enough for an error of PostgreSQL and the advice that follows it. */
export const LONGEST_ENTRY = 2_000;

export function plainUpTo(most: number, text: string): string {
  const line = oneLine(text.slice(0, 2.5 * most));
  return line.length > most ? `${line.slice(0, most - 3)}...` : line;
}

/** Formats a number with its noun, such as `2 problems`. */
export function counted(count: number, one: string, many: string = `${one}s`): string {
  return `${count} ${count === 1 ? one : many}`;
}

/**
 * Formats the time since `date` in the form `3d4h`. The result may be wrong if `date` comes from another host's clock.
 */
export function age(date: string, now: string): string {
  const span = Date.parse(now) - Date.parse(date);
  return Number.isFinite(span) ? formatShortAge(span) : 'an unknown time';
}

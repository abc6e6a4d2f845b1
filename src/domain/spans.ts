import type { Milliseconds } from './time.js';

// Every way in which pgcm prints a span of time.

/** Formats a duration as Go's Duration.String does: `25s`, `1m0s`, `500ms`, `1h0m0s`. */
export function formatDuration(span: Milliseconds): string {
  if (span < 0) return `-${formatDuration(-span)}`;
  // Round first. Otherwise 59999.9999999 ms would become 60s, and not 1m0s.
  const ms = toNanosecond(span);
  if (ms === 0) return '0s';
  if (ms < 1e-3) return `${trim(ms * 1e6)}ns`;
  if (ms < 1) return `${trim(ms * 1_000)}µs`;
  if (ms < 1_000) return `${trim(ms)}ms`;
  const hours = Math.floor(ms / 3_600_000);
  const minutes = Math.floor((ms % 3_600_000) / 60_000);
  const seconds = `${trim((ms % 60_000) / 1_000)}s`;
  if (hours > 0) return `${hours}h${minutes}m${seconds}`;
  return minutes > 0 ? `${minutes}m${seconds}` : seconds;
}

function trim(n: number): string {
  return String(Number(n.toFixed(9)));
}

/** Rounds to the nearest nanosecond, to remove floating-point errors. The result is still in milliseconds. */
export function toNanosecond(ms: number): number {
  const nanoseconds = Math.round(ms * 1e6);
  return Number.isSafeInteger(nanoseconds) ? nanoseconds / 1e6 : ms;
}

/** As `formatDuration`, but rounded to whole seconds. */
export function formatWholeSeconds(span: Milliseconds): string {
  return formatDuration(Math.round(span / 1_000) * 1_000);
}

/** Such as `0.1 s` or `75.0 s`. */
export function formatSeconds(span: Milliseconds): string {
  return `${(span / 1_000).toFixed(1)} s`;
}

/** Such as `80 ms` or `2.7 s`. */
export function formatSpan(span: Milliseconds): string {
  return span < 999.5 ? `${Math.round(span)} ms` : formatSeconds(span);
}

/** In one unit, rounded down, such as `90 s`, `3 h` or `2 days`. */
export function formatAge(span: Milliseconds, days = 'days'): string {
  const seconds = Math.max(0, Math.floor(span / 1_000));
  if (seconds < 120) return `${seconds} s`;
  if (seconds < 7_200) return `${Math.floor(seconds / 60)} min`;
  return seconds < 172_800 ? `${Math.floor(seconds / 3_600)} h` : `${Math.floor(seconds / 86_400)} ${days}`;
}

/** In two units, for a narrow column, such as `3d4h` or `2m5s`. */
export function formatShortAge(span: Milliseconds): string {
  const seconds = Math.max(0, Math.floor(span / 1_000));
  const [days, hours, minutes] = [seconds / 86_400, (seconds / 3_600) % 24, (seconds / 60) % 60].map(
    Math.floor,
  );
  if (days) return `${days}d${hours}h`;
  if (hours) return `${hours}h${minutes}m`;
  return minutes ? `${minutes}m${seconds % 60}s` : `${seconds}s`;
}

/** Exactly, as an administrator would type it, such as `7d`, `90m` or `10s`. */
export function spanText(span: Milliseconds): string {
  const [unit, size] = (
    [
      ['d', 86_400_000],
      ['h', 3_600_000],
      ['m', 60_000],
    ] as const
  ).find(([, one]) => span % one === 0) ?? ['s', 1_000];
  return `${span / size}${unit}`;
}

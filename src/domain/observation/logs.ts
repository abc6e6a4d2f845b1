/** Both ends are milliseconds since 1970, and belong to the span. */
export interface LogSpan {
  readonly since: number;
  readonly until: number;
}

export interface LogEntry {
  readonly at: number;
  /** `postgres`, `supervise` or `proxy`. */
  readonly source: string;
  /** May have several lines. */
  readonly text: string;
}

export interface LogExcerpt {
  /** The oldest comes first. */
  readonly entries: readonly LogEntry[];
  /** Set if there was too much: entries up to this time are missing. */
  readonly cutAt: number | undefined;
  /** What could not be read. */
  readonly problems: readonly string[];
}

/** The limits for one log. They keep `pgcm supervise` small and responsive. */
export const MOST_LOG_BYTES = 1_024 ** 2;
export const MOST_LOG_ENTRIES = 4_000;
export const LONGEST_LOG_ENTRY = 8_000;

const latest = (times: readonly number[]): number | undefined =>
  times.length > 0 ? Math.max(...times) : undefined;

/** Keeps the newest entries of one log, and shortens the long ones. @param cutAt if the reader has left out older ones */
export function excerptOf(
  all: readonly LogEntry[],
  cutAt: number | undefined,
  problems: readonly string[] = [],
): LogExcerpt {
  const sorted = all.toSorted((a, b) => a.at - b.at);
  const entries = sorted.slice(-MOST_LOG_ENTRIES).map((entry) => {
    const surplus = entry.text.length - LONGEST_LOG_ENTRY;
    const rest = surplus > 0 ? ` [${surplus} more characters]` : '';
    return { ...entry, text: entry.text.slice(0, LONGEST_LOG_ENTRY).toWellFormed() + rest };
  });
  const cuts = [sorted.at(-MOST_LOG_ENTRIES - 1)?.at ?? [], cutAt ?? []].flat();
  return { entries, cutAt: latest(cuts), problems };
}

export function mergeExcerpts<T extends LogEntry>(
  parts: readonly (LogExcerpt & { readonly entries: readonly T[] })[],
): Omit<LogExcerpt, 'entries'> & { readonly entries: readonly T[] } {
  const cuts = parts.flatMap(({ cutAt }) => cutAt ?? []);
  return {
    entries: parts.flatMap((part): readonly T[] => part.entries).sort((a, b) => a.at - b.at),
    cutAt: latest(cuts),
    problems: parts.flatMap(({ problems }) => problems),
  };
}

import type { Acknowledged, WriterRecord } from './records.js';

/** These functions find lost rows, split brain and write stalls in the list of acknowledged writes. */

/** @returns the acknowledged rows that do not exist any more */
export function lost(
  acknowledged: readonly Acknowledged[],
  rows: ReadonlySet<number>,
): readonly Acknowledged[] {
  return acknowledged.filter(({ id }) => !rows.has(id));
}

const maxExamples = 5;

/** @param where for example "on the primary pg01" */
export function describeLost(missing: readonly Acknowledged[], where: string): string {
  const examples = missing
    .slice(0, maxExamples)
    .map(({ id, server, timeline }) => `row ${id}, acknowledged by ${server} on timeline ${timeline}`);
  return `${missing.length} acknowledged rows are missing ${where}. Examples: ${examples.join('; ')}`;
}

/** @param repeated the ids of the rows whose insert has run more than once */
export function sessionViolations(
  records: readonly WriterRecord[],
  repeated: ReadonlySet<number>,
): readonly string[] {
  const wrong = records.filter((record) => record.kind === 'wrong').slice(0, maxExamples);
  const examples = [...repeated].slice(0, maxExamples).join(', ');
  return [
    ...wrong.map(
      ({ client, message }) => `the session of client ${client} went on without its state: ${message}`,
    ),
    ...(repeated.size > 0
      ? [`${repeated.size} inserts were applied more than once. Examples: rows ${examples}`]
      : []),
  ];
}

/**
 * Finds primaries that acknowledged writes at the same time. There are two cases:
 * - Two servers acknowledged writes on the same timeline.
 * - A new primary (on a higher timeline) acknowledged its first write. After that moment, a client sent a write to an
 *   old primary, and the old primary acknowledged it. This check uses the time at which the client sent the write. A
 *   late acknowledgement alone proves nothing, because it may have been delayed on its way to the client.
 * @returns one sentence for each conflict
 */
export function conflicts(acknowledged: readonly Acknowledged[]): readonly string[] {
  const periods = primaryPeriods(acknowledged);
  const timelines = [...new Set(periods.map(({ timeline }) => timeline))];
  const shared = timelines.flatMap((timeline) => {
    const servers = periods.filter((period) => period.timeline === timeline).map(({ server }) => server);
    return servers.length > 1
      ? [`${servers.join(' and ')} acknowledged writes on the same timeline (${timeline})`]
      : [];
  });
  const late = periods.flatMap((older) => {
    const newer = periods
      .filter(({ timeline }) => timeline > older.timeline)
      .sort((a, b) => a.firstDone - b.firstDone)[0];
    if (newer === undefined || older.lastSent <= newer.firstDone) return [];
    const ms = Math.round(older.lastSent - newer.firstDone);
    return [
      `two primaries at the same time: ${newer.server} acknowledged a write on timeline ${newer.timeline}; ` +
        `${ms} ms later, a client sent a write to ${older.server}, which acknowledged it on timeline ${older.timeline}`,
    ];
  });
  return [...shared, ...late];
}

/** The period during which one server acknowledged writes on one timeline. */
export interface PrimaryPeriod {
  readonly server: string;
  readonly timeline: number;
  readonly firstDone: number;
  readonly lastSent: number;
}

/** @returns one period for each server and timeline, sorted by the time of the first acknowledgement */
export function primaryPeriods(acknowledged: readonly Acknowledged[]): readonly PrimaryPeriod[] {
  const found = new Map<string, PrimaryPeriod>();
  for (const { server, timeline, sent, done } of acknowledged) {
    const key = `${timeline} ${server}`;
    const known = found.get(key);
    found.set(key, {
      ...{ server, timeline },
      firstDone: Math.min(known?.firstDone ?? done, done),
      lastSent: Math.max(known?.lastSent ?? sent, sent),
    });
  }
  return [...found.values()].sort((a, b) => a.firstDone - b.firstDone);
}

/** The longest time in which no client got an acknowledgement, in milliseconds. */
export function longestStall(acknowledged: readonly Acknowledged[]): number {
  const times = acknowledged.map(({ done }) => done).sort((a, b) => a - b);
  return times.slice(1).reduce((longest, at, index) => Math.max(longest, at - (times[index] ?? at)), 0);
}

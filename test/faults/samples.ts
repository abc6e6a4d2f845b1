/**
 * These functions find out whether there were two primaries at the same time. They use samples: a program on each node
 * (the sampler) regularly asks PostgreSQL whether it accepts writes, and records the answers.
 */

export interface SamplerConfig {
  readonly intervalMs: number;
  /**
   * If false, a node counts as a primary when its PostgreSQL is not in recovery. If true, the node must also
   * acknowledge a commit. Use true for a native cluster, where pgcm can promote a standby while the old primary is
   * still running. That old primary is not in recovery. But it can no longer acknowledge commits, so it must not count
   * as a primary.
   */
  readonly mustCommit: boolean;
  /** The sampler exits by itself after this time, even if the test was killed. */
  readonly seconds: number;
}

/** The result of one query to PostgreSQL. The timestamps come from machineClock(). */
export interface Sample {
  readonly kind: 'sample';
  readonly asked: number;
  readonly answered: number;
  /** The timeline of a primary. Missing for a standby, and for a server that does not answer. */
  readonly timeline?: number;
}

export type SamplerRecord = Sample | { readonly kind: 'ended' };

/** A time span in which this node was certainly a primary on this timeline. */
export interface PrimaryPeriod {
  readonly node: string;
  readonly timeline: number;
  readonly from: number;
  readonly to: number;
}

/**
 * Joins consecutive samples of the same timeline into one period. A sample shows the state at some moment between the
 * query and its answer. A period must cover only time in which the node was certainly a primary. So a period starts at
 * the `answered` time of its first sample, and ends at the `asked` time of its last sample.
 */
export function primaryPeriods(node: string, samples: readonly Sample[]): readonly PrimaryPeriod[] {
  const periods: PrimaryPeriod[] = [];
  let previous: Sample | undefined;
  for (const sample of samples) {
    const { timeline, asked, answered } = sample;
    const current = previous?.timeline === timeline ? periods.pop() : undefined;
    if (timeline !== undefined) {
      periods.push(
        current === undefined
          ? { node, timeline, from: answered, to: Math.max(asked, answered) }
          : { ...current, to: Math.max(current.to, asked) },
      );
    } else if (current !== undefined) periods.push(current);
    previous = sample;
  }
  return periods;
}

/** @returns a message for each case in which two nodes were primaries at the same time, or on the same timeline */
export function doublePrimaries(samples: ReadonlyMap<string, readonly Sample[]>): readonly string[] {
  const periods = [...samples].flatMap(([node, list]) => primaryPeriods(node, list));
  return periods.flatMap((one, index) =>
    periods.slice(index + 1).flatMap((other) => {
      if (one.node === other.node) return [];
      if (one.timeline === other.timeline)
        return [`${one.node} and ${other.node} accepted writes on the same timeline (${one.timeline})`];
      const overlap = Math.min(one.to, other.to) - Math.max(one.from, other.from);
      const both = `${one.node} (timeline ${one.timeline}) and ${other.node} (timeline ${other.timeline})`;
      return overlap > 0 ? [`${both} were primaries at the same time, for ${Math.round(overlap)} ms`] : [];
    }),
  );
}

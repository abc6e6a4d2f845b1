import { haveSamePast, leftAt, type Lineage } from './ancestry.js';

/**
 * pgcm gives each timeline number out once, but a promotion by hand takes the first number that its host does not know.
 * Two timelines with the same number are *twins*. They can also have the same history file, and PostgreSQL then streams
 * one over the other. So a number proves a common history only if pgcm has led both servers to that timeline.
 */

/** `pgcm adopt` or `pgcm recover` has accepted data that had reached timelines without pgcm. */
export interface Adoption {
  readonly id: string;
  /** The lowest number that these timelines can have. */
  readonly since: number;
}

/** What pgcm has established about a member's data. It may lag behind, which only costs a comparison. */
export interface KnownPast {
  readonly system: string;
  /** The last timeline to which pgcm has led the data. */
  readonly timeline: number;
  /** The record's `adoptions` when the data was last known to have no twin of the cluster's timelines. */
  readonly adoptions: readonly Adoption[];
  /** The data has reached a later timeline since. If that was `promoted` by hand, the record says nothing about its commits. */
  readonly beyond?: 'reached' | 'promoted' | undefined;
}

/** The notice of a recovery repeats them for each lost host, and must fit into one request. */
const MOST_ADOPTIONS = 4;

/** The record's `adoptions` for a cluster that goes on with this data. */
export function adoptionsFor(
  past: Pick<KnownPast, 'timeline' | 'adoptions'>,
  timeline: number,
  id: string,
): readonly Adoption[] {
  if (timeline <= past.timeline) return past.adoptions;
  const merged = past.adoptions.slice(0, 1 - MOST_ADOPTIONS).map(({ since }) => since);
  const since = Math.min(past.timeline + 1, ...merged);
  return [...past.adoptions.slice(1 - MOST_ADOPTIONS), { id, since }];
}

/** The lowest timeline that an adoption has brought to only one of the two. Infinity if they have the same adoptions. */
export function adoptedApart(one: readonly Adoption[] = [], other: readonly Adoption[] = []): number {
  const all = [...one, ...other];
  const single = all.filter(({ id }) => all.filter((each) => each.id === id).length === 1);
  return Math.min(...single.map(({ since }) => since));
}

/** From this timeline on, the numbers in the data prove nothing. */
export const unsureSince = (past: KnownPast | undefined, adoptions: readonly Adoption[] | undefined): number =>
  Math.min(adoptedApart(past?.adoptions, adoptions), (past?.timeline ?? Infinity) + 1);

/** The last timeline that both lineages have with the same past, or 0. */
export const lastCommonNumber = (own: Lineage, theirs: Lineage): number =>
  own.findLast(({ timeline }) => leftAt(theirs, timeline) !== undefined && haveSamePast(timeline, own, theirs))
    ?.timeline ?? 0;

/**
 * The timeline from which `own` must count as foreign, because it has or may have a twin in `theirs`.
 * @param since see `unsureSince`
 * @param hasSameWal whether both are known to have the same bytes on the timeline `lastCommonNumber`
 */
export function firstTwin(own: Lineage, theirs: Lineage, since: number, hasSameWal: boolean): number | undefined {
  const common = lastCommonNumber(own, theirs);
  const numbers = own.map(({ timeline }) => timeline);
  if (common >= since && !hasSameWal) return numbers.find((one) => one >= since);
  const later = numbers.filter((one) => one > common);
  return later.some((one) => leftAt(theirs, one) !== undefined) ? later[0] : undefined;
}

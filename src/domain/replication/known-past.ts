import { haveSamePast, leftAt, type Lineage } from './ancestry.js';
import type { Adoption, Entitlement, PastClaim } from './entitlement.js';

/**
 * pgcm gives each timeline number out once, but a promotion by hand takes the first number that its host does not know.
 * Two timelines with the same number are *twins*. They can also have the same history file, and PostgreSQL then streams
 * one over the other. An older copy of etcd's data gives numbers out again, too. So a number proves a common history only
 * if the same line of records has led both servers to that timeline.
 */

/** What pgcm has established about a member's data. It may lag behind, which only costs a comparison. */
export interface KnownPast {
  readonly system: string;
  /** The last timeline to which pgcm has led the data. */
  readonly timeline: number;
  /** A later timeline that pgcm has told the standby to follow. It may get there through the archive, without streaming. */
  readonly target?: number | undefined;
  /** The record's `adoptions` when the data was last known to have no twin of the cluster's timelines. */
  readonly adoptions: readonly Adoption[];
  /** The counter of the record at that time, and its last claim. */
  readonly counter?: number | undefined;
  readonly claim?: PastClaim | undefined;
  /** The last timeline that the record had given out, without a pending claim. */
  readonly highest?: number | undefined;
  /** The primary of `timeline`. */
  readonly primary?: string | undefined;
  /** The data has reached a later timeline since. If that was `promoted` by hand, the record says nothing about its commits. */
  readonly beyond?: 'reached' | 'promoted' | undefined;
}

/** A host that a recovery has declared lost gets only the adoptions. */
type RecordedPast = Partial<Pick<Entitlement, 'adoptions' | 'claims' | 'adopted' | 'timeline' | 'primary'>>;

/** The notice of a recovery repeats them for each lost host, and must fit into one request. */
const MOST_ADOPTIONS = 4;

const MOST_CLAIMS = 20;

/** The past of data that fits this record. */
export function pastIn(record: Entitlement, timeline = record.timeline): KnownPast {
  const { system, counter, adoptions = [], claims } = record;
  const highest = record.claim === undefined ? record.highest : record.claim.timeline - 1;
  const primary = timeline === record.timeline ? record.primary : undefined;
  return { system, timeline, adoptions, counter, claim: claims?.at(-1), highest, primary };
}

/** The next version of the record, in which `member` claims the next timeline. */
export function withClaim(record: Entitlement, member: string): Entitlement {
  const [counter, timeline] = [record.counter + 1, record.highest + 1];
  const claims = [...(record.claims ?? []), { member, timeline, counter }].slice(-MOST_CLAIMS);
  return { ...record, counter, claim: { member, timeline }, highest: timeline, claims };
}

/**
 * A claim of the record that contradicts what this member knows of the same time. etcd has then gone on from an older copy,
 * and may have promoted a member that lacks acknowledged commits. `whyOlder` sees that only until the counter has caught up.
 */
export function strangeClaim(past: KnownPast | undefined, { claims }: RecordedPast): PastClaim | undefined {
  const found = claims?.findLast(({ counter }) => counter <= (past?.counter ?? 0));
  const known = past?.claim;
  const isSame = found?.counter === known?.counter && found?.member === known?.member;
  if (isSame) return undefined;
  // The older copy may have had no claim. A later one then shows it by using a number again.
  return found ?? claims?.find(({ timeline }) => timeline <= (known?.timeline ?? 0));
}

/**
 * Whether the record lacks claims that `strangeClaim` would need: it keeps only the last ones, and a daemon of 0.6.0 lists
 * none. That is usually harmless, so it stops no running standby. An administrator's choice of data has its own rules.
 */
function lacksClaims(past: KnownPast | undefined, record: RecordedPast): boolean {
  const { timeline, primary, adopted = 0, adoptions, claims = [] } = record;
  if (past === undefined || timeline === undefined) return false;
  if (past.timeline <= adopted || adoptedApart(past.adoptions, adoptions) < Infinity) return false;
  if (timeline <= past.timeline) return (past.primary ?? primary) !== primary;
  const { highest = past.timeline, claim } = past;
  const later = claims.filter((one) => highest < one.timeline && one.timeline <= timeline);
  const isForgotten = claim !== undefined && claims.every(({ counter }) => counter !== claim.counter);
  return isForgotten || later.length < timeline - highest;
}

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
export function unsureSince(past: KnownPast | undefined, record: RecordedPast): number {
  const [known, strange] = [past?.timeline ?? Infinity, strangeClaim(past, record)];
  // The first timeline has no twin.
  const isSure = strange === undefined && !lacksClaims(past, record);
  const own = isSure ? known + 1 : Math.max(2, Math.min(known, strange?.timeline ?? known));
  return Math.min(adoptedApart(past?.adoptions, record.adoptions), own);
}

/** Whether the record's rules about acknowledged commits say nothing about this data. */
export const isOutsideRecord = (past: KnownPast | undefined, record: RecordedPast): boolean =>
  past?.beyond === 'promoted' || strangeClaim(past, record) !== undefined || lacksClaims(past, record);

/** The last timeline that both lineages have with the same past, or 0. */
export const lastCommonNumber = (own: Lineage, theirs: Lineage): number =>
  own.findLast(
    ({ timeline }) => leftAt(theirs, timeline) !== undefined && haveSamePast(timeline, own, theirs),
  )?.timeline ?? 0;

/**
 * The timeline from which `own` must count as foreign, because it has or may have a twin in `theirs`.
 * @param since see `unsureSince`
 * @param hasSameWal whether both are known to have the same bytes on the timeline `lastCommonNumber`
 */
export function firstTwin(
  own: Lineage,
  theirs: Lineage,
  since: number,
  hasSameWal: boolean,
): number | undefined {
  const common = lastCommonNumber(own, theirs);
  const numbers = own.map(({ timeline }) => timeline);
  if (common >= since && !hasSameWal) return numbers.find((one) => one >= since);
  const later = numbers.filter((one) => one > common);
  return later.some((one) => leftAt(theirs, one) !== undefined) ? later[0] : undefined;
}

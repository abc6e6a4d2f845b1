/**
 * Builds values for synchronous_standby_names. With `FIRST n (names)`, a commit waits until n connected standbys from
 * the list have confirmed it. If n is larger than the number of possible standbys, every commit waits until the value
 * is changed. Such a value is called a barrier. pgcm uses a barrier to block commits while it updates the list of
 * members that may be promoted (see docs/developers/architecture.md).
 *
 * A barrier does not take effect at once: each walsender keeps using the old value for a moment.
 */

/** Fills the first positions of a barrier. No standby has this name. */
const DUMMY_NAME = 'pgcm_barrier';

/** The n in a barrier's `FIRST n`. It is larger than any realistic max_wal_senders. */
const UNREACHABLE_QUORUM = 1_000;

/** The maximum number of standbys in a list. */
export const MAX_STANDBYS = 8;

/**
 * In a barrier, this many dummy names come before the real standbys. A standby's sync_priority is its position in the
 * list. So its sync_priority is above MAX_STANDBYS in a barrier, but never in a normal list. That is how pgcm can tell
 * from pg_stat_replication whether a walsender already uses the barrier.
 */
const DUMMY_COUNT = MAX_STANDBYS;

/** Builds a normal list (not a barrier): each commit waits until all these standbys have confirmed it. */
export function listOf(standbys: Iterable<string>): string {
  const names = quoted(standbys);
  return names.length === 0 ? '' : `FIRST ${names.length} (${names.join(', ')})`;
}

/** A barrier that contains these standbys. All commits wait until the barrier is removed. */
export function barrierAround(standbys: Iterable<string>): string {
  const names = quoted(standbys);
  const before = names.length === 0 ? 1 : DUMMY_COUNT;
  const all = [...Array.from({ length: before }, () => DUMMY_NAME), ...names];
  return `FIRST ${UNREACHABLE_QUORUM} (${all.join(', ')})`;
}

/**
 * Whether a walsender with this sync_priority uses a barrier. If so, confirmations from its standby do not release any
 * waiting commit.
 */
export function followsBarrier(place: number): boolean {
  return place > DUMMY_COUNT;
}

/** Whether a walsender with this sync_priority uses a normal list. If so, commits wait for its standby. */
export function followsList(place: number): boolean {
  return place > 0 && !followsBarrier(place);
}

export function isBarrier(value: string): boolean {
  return value.includes(DUMMY_NAME);
}

/** The standbys in a value from `listOf` or `barrierAround`. */
export function standbysIn(value: string): readonly string[] {
  return [...value.matchAll(/"([^"]+)"/g)].map(([, name = '']) => name);
}

/** Sorts the names and puts each in double quotes. Member names never contain quotes, so no escaping is needed. */
function quoted(standbys: Iterable<string>): readonly string[] {
  return [...standbys].sort().map((name) => `"${name}"`);
}

/** How many standbys must confirm a commit with this value of synchronous_standby_names, whoever has written it. */
export function standbysNeededBy(names: string): number {
  if (names.trim() === '') return 0;
  return Number(/^\s*(?:(?:FIRST|ANY)\s+)?(\d+)\s*\(/i.exec(names)?.[1] ?? 1);
}

/**
 * Builds values for synchronous_standby_names. With `FIRST n (names)`, a commit waits until n connected standbys from
 * the list have confirmed it. If n is larger than the number of possible standbys, every commit waits until the value
 * is changed. Such a value is called a barrier. pgcm uses a barrier to block commits while it updates the list of
 * members that may be promoted (see docs/decisions/0014). Each walsender takes a moment to pick up a new value, and
 * uses the old one until then.
 */

/** No standby has this name. */
const NOBODY = 'pgcm_barrier';

/** Larger than any realistic max_wal_senders. */
const NEVER_REACHED = 1_000;

/** The maximum number of standbys in a list. */
export const MOST_STANDBYS = 8;

/**
 * In a barrier, this many dummy names come before the real standbys. A standby's sync_priority is its position in the
 * list. So sync_priority is above 8 in a barrier, and at most 8 in a normal list. That is how pgcm can tell from
 * pg_stat_replication whether a walsender already uses the barrier.
 */
const PLACES_BEFORE = MOST_STANDBYS;

/** The value that makes commits wait for all these standbys. */
export function listOf(standbys: Iterable<string>): string {
  const names = quoted(standbys);
  return names.length === 0 ? '' : `FIRST ${names.length} (${names.join(', ')})`;
}

/** A barrier that contains these standbys. All commits wait until the barrier is removed. */
export function barrierAround(standbys: Iterable<string>): string {
  const names = quoted(standbys);
  const before = names.length === 0 ? 1 : PLACES_BEFORE;
  const all = [...Array.from({ length: before }, () => NOBODY), ...names];
  return `FIRST ${NEVER_REACHED} (${all.join(', ')})`;
}

/** Whether a walsender with this sync_priority uses a barrier. If so, its standby cannot confirm any commit. */
export function followsBarrier(place: number): boolean {
  return place > PLACES_BEFORE;
}

/** Whether a walsender with this sync_priority uses a normal list. If so, commits wait for its standby. */
export function followsList(place: number): boolean {
  return place > 0 && !followsBarrier(place);
}

/** No escaping is needed, because member names never contain quotes. */
function quoted(standbys: Iterable<string>): readonly string[] {
  return [...standbys].sort().map((name) => `"${name}"`);
}

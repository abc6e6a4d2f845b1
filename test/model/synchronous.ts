import type { MemberId, Names, Sender } from './state.js';
import { barrier, has } from './state.js';
import type { Rules } from './rules.js';

/** A walsender and the standby it belongs to. */
export interface Walsender extends Sender {
  readonly standby: MemberId;
}

/** The result of releasedUpTo() if no walsender can release a commit. */
export const none = -1;

/**
 * Returns the WAL position up to which PostgreSQL releases the commits that wait for synchronous standbys. In this
 * model, synchronous_standby_names has the form FIRST n (...), with exactly n names in the list.
 *
 * PostgreSQL does not check that every listed standby is connected. It counts walsenders instead, so a standby with two
 * walsenders can count twice. Each walsender has its own copy of synchronous_standby_names. A walsender is a
 * *candidate* if this copy contains the name of its standby. Each candidate decides on its own:
 * - It sorts all candidates by sync_priority, and takes the first n.
 * - If there are fewer than n, or if it is not among them, it releases nothing.
 * - Otherwise it releases commits up to the lowest flush position of these n candidates.
 *
 * If two walsenders have the same priority, their order is undefined. The model picks the order that releases the most
 * commits.
 */
export function releasedUpTo(rules: Rules, walsenders: readonly Walsender[]): number {
  let released = none;
  for (const own of walsenders) {
    if (!has(own.names, own.standby)) continue;
    // To block all commits, pgcm sets a *barrier*: FIRST 1000 (names). The model does the same if the rule `3-count`
    // (see rules.ts) is on. If the rule is off, the barrier is weaker: FIRST 2 (b, dummy), where `dummy` never
    // connects. Then commits can still get through, because two connections from standby b satisfy FIRST 2.
    if (rules['3-count'] && (own.names & barrier) !== 0) continue;
    const first = candidates(walsenders, own).slice(0, count(own.names));
    if (first.length < count(own.names) || !first.includes(own)) continue;
    released = Math.max(released, Math.min(...first.map(({ flushed }) => flushed)));
  }
  return released;
}

function candidates(walsenders: readonly Walsender[], own: Walsender): readonly Walsender[] {
  const isOwn = (walsender: Walsender) => Number(walsender === own);
  return walsenders
    .filter(({ names, standby }) => has(names, standby))
    .sort((a, b) => place(a) - place(b) || isOwn(b) - isOwn(a) || b.flushed - a.flushed);
}

/** Models sync_priority: the standby's position in synchronous_standby_names, as this walsender sees it. */
function place({ names, standby }: Walsender): number {
  return count(names & ((1 << standby) - 1));
}

/** Counts the names in `names`, which is a bit mask. */
export function count(names: Names): number {
  let left = names;
  let bits = 0;
  for (; left !== 0; left &= left - 1) bits++;
  return bits;
}

import type { Liveness } from './explorer.js';
import type { IntList } from './int-list.js';

/** The maximum number of states to visit when searching for a way to recover. Beyond this limit, the search throws. */
const maxRecoveryStates = 200_000;

/**
 * Finds the first state from which the cluster should recover, but cannot. This takes two searches. Both follow only
 * `reliable` events: events that are guaranteed to happen eventually, such as a restart of PostgreSQL.
 *
 * 1. The first search goes backwards from all working states (the states that satisfy `liveness.goal`). The cluster can
 *    recover from every state that this search reaches.
 * 2. The model has limits, such as a maximum number of timelines. They can make the first search miss a state.
 *    So the second search raises the limits, and goes forwards from each missed state.
 */
export function findStuck<S>(
  all: readonly S[],
  reliable: IntList,
  liveness: Liveness<S>,
  key: (state: S) => string,
): number | undefined {
  const live = reachesGoal(all, reliable, liveness.goal);
  const recovery = new Recovery(liveness, key);
  for (let index = 0; index < all.length; index++) {
    const state = all[index];
    if (live[index] === 1 || state === undefined || !liveness.shouldRecover(state)) continue;
    if (!recovery.isPossible(state)) return index;
  }
  return undefined;
}

function reachesGoal<S>(all: readonly S[], reliable: IntList, goal: (state: S) => boolean): Uint8Array {
  const { first, sources } = sourcesByTarget(all.length, reliable);
  const live = new Uint8Array(all.length);
  const todo: number[] = [];
  all.forEach((state, index) => {
    if (!goal(state)) return;
    live[index] = 1;
    todo.push(index);
  });
  for (let target = todo.pop(); target !== undefined; target = todo.pop()) {
    const end = first[target + 1] ?? 0;
    for (let at = first[target] ?? 0; at < end; at++) {
      const source = sources[at] ?? 0;
      if (live[source] === 1) continue;
      live[source] = 1;
      todo.push(source);
    }
  }
  return live;
}

/**
 * Indexes the predecessors of each state. The predecessors of state `n` are `sources.slice(first[n], first[n + 1])`.
 */
function sourcesByTarget(count: number, pairs: IntList) {
  const first = new Int32Array(count + 1);
  for (let at = 1; at < pairs.length; at += 2) bump(first, pairs.at(at) + 1);
  for (let index = 1; index <= count; index++) bump(first, index, first[index - 1] ?? 0);
  const free = first.slice();
  const sources = new Int32Array(pairs.length / 2);
  for (let at = 0; at < pairs.length; at += 2) sources[bump(free, pairs.at(at + 1))] = pairs.at(at);
  return { first, sources };
}

/** Adds `by` to `counts[index]`, and returns the old value. */
function bump(counts: Int32Array, index: number, by = 1): number {
  const before = counts[index] ?? 0;
  counts[index] = before + by;
  return before;
}

/** Searches for paths to a working state, and remembers every state on the paths that it has found. */
class Recovery<S> {
  private readonly known = new Set<string>();
  private readonly liveness: Liveness<S>;
  private readonly key: (state: S) => string;

  constructor(liveness: Liveness<S>, key: (state: S) => string) {
    this.liveness = liveness;
    this.key = key;
  }

  isPossible(from: S): boolean {
    interface Visit {
      readonly state: S;
      readonly key: string;
      readonly from: Visit | undefined;
    }
    const seen = new Set([this.key(from)]);
    const queue: Visit[] = [{ state: from, key: this.key(from), from: undefined }];
    for (const visit of queue) {
      if (this.known.has(visit.key) || this.liveness.goal(visit.state)) {
        for (let at: Visit | undefined = visit; at !== undefined; at = at.from) this.known.add(at.key);
        return true;
      }
      if (queue.length > maxRecoveryStates)
        throw new Error(
          `it is unknown whether the cluster can recover: the search found no path to a working state within ${maxRecoveryStates} states`,
        );
      for (const { next, reliable } of this.liveness.recovery(visit.state)) {
        const key = this.key(next);
        if (!reliable || seen.has(key)) continue;
        seen.add(key);
        queue.push({ state: next, key, from: visit });
      }
    }
    return false;
  }
}

import type { Decision } from '../../src/member/decide/decide.js';
import type { Rules } from './rules.js';
import type { State } from './state.js';

/**
 * The faults that the model checker may inject into the simulated cluster. A fault that is set to `true` can happen any
 * number of times.
 */
export interface Faults {
  /** All processes of PostgreSQL die at once. */
  readonly crash: boolean;
  /** Only the postmaster is killed. A backend and the walsenders keep running. */
  readonly orphans: boolean;
  /** A replication connection breaks. The walsender may keep running, unaware of the break. */
  readonly cut: boolean;
  /** How many writes to etcd can be unanswered at the same time. Such a write may still take effect later. */
  readonly doubt: number;
  /** `pgcm supervise` freezes in the middle of its work. A new process takes over, and later the old one wakes up. */
  readonly successor: boolean;
  /** There is no fencing, so the cluster manager may promote a member while the old primary is still running. */
  readonly unfenced: boolean;
  /** The cluster manager may demote the primary. */
  readonly move: boolean;
  /** An operation may order any member at any time to restart, or to replace its data. */
  readonly orders?: boolean;
  /** etcd can be restored from a backup of any age. */
  readonly restore: boolean;
  /** How many members can be lost for ever. */
  readonly losses: number;
}

/** Nothing goes wrong. */
export const noFaults: Faults = {
  crash: false,
  orphans: false,
  cut: false,
  doubt: 0,
  successor: false,
  unfenced: false,
  move: false,
  restore: false,
  losses: 0,
};

export interface Bounds {
  readonly members: number;
  /** The maximum number of synchronous standbys (the option `sync-standbys`). */
  readonly standbys: number;
  /** The maximum total number of commits, across all clients. */
  readonly commits: number;
  /** The highest timeline number that the search may reach. */
  readonly timelines: number;
  readonly strict: boolean;
  readonly faults: Faults;
}

export interface World {
  readonly rules: Rules;
  /** The decision table that chooses pgcm's next action in a native cluster. It is not set for a Pacemaker cluster. */
  readonly native?: readonly Decision[] | undefined;
  readonly bounds: Bounds;
}

/** One event in the simulated cluster, with its description and the resulting state. */
export interface ModelStep {
  readonly what: string;
  readonly next: State;
  readonly reliable: boolean;
}

/**
 * A step that happens sooner or later, so the cluster can count on it. Examples are pgcm's own actions and a restart of
 * PostgreSQL.
 */
export function reliable(what: string, next: State): ModelStep {
  return { what, next, reliable: true };
}

/** A step that can happen, but does not have to. */
export function possible(what: string, next: State): ModelStep {
  return { what, next, reliable: false };
}
